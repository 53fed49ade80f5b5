services:
  db:
    image: mariadb:10.6
    container_name: nextcloud-db
    restart: always
    command: --transaction-isolation=READ-COMMITTED --log-bin=binlog --binlog-format=ROW
    volumes: ["db:/var/lib/mysql:Z"]
    environment: [MYSQL_ROOT_PASSWORD=secret, MYSQL_DATABASE=nextcloud]
  redis:
    image: redis:alpine
    restart: always
  app:
    image: nextcloud:apache
    restart: always
    ports: ["8080:80"]
    links: [db, redis]
    volumes: ["nextcloud:/var/www/html:z"]
    environment: [VIRTUAL_HOST=cloud.example.com, MYSQL_HOST=db, REDIS_HOST=redis]
    depends_on: [db, redis]
  cron:
    image: nextcloud:apache
    restart: always
    volumes: ["nextcloud:/var/www/html:z"]
    entrypoint: /cron.sh
    depends_on: [db, redis]
volumes:
  db:
  nextcloud:
