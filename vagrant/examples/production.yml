x-safe: &safe
  x-backup: {to: offsite, schedule: "0 3 * * *", keep: {daily: 7, weekly: 4}, before_release: true, rehearse: "@weekly"}
  x-standby: {every: 1m, failover: automatic}

services:
  web:
    image: wordpress:${TAG:-php8.3}
    x-routes: ["https://blog.example.com -> 80"]
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD:?}
    volumes: ["files:/var/www/html"]
    healthcheck:
      test: php -r 'file_get_contents("http://127.0.0.1/wp-includes/images/blank.gif") or exit(1);'
      start_period: 1m
  db:
    image: mariadb:11.4
    environment:
      MYSQL_DATABASE: wordpress
      MYSQL_USER: wordpress
      MYSQL_PASSWORD: ${DB_PASSWORD:?}
      MYSQL_ROOT_PASSWORD: ${DB_ROOT_PASSWORD:?}
    volumes: ["db:/var/lib/mysql"]
    healthcheck:
      test: mariadb -h 127.0.0.1 -u wordpress -p"$$MYSQL_PASSWORD" -e 'select 1'
      start_period: 5m

volumes:
  files: *safe
  db: *safe
