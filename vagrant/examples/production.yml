x-safe: &safe
  x-backup: {to: offsite, schedule: "0 3 * * *", keep: {daily: 7, weekly: 4}}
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
  db:
    image: mariadb:11.4
    environment:
      MYSQL_DATABASE: wordpress
      MYSQL_USER: wordpress
      MYSQL_PASSWORD: ${DB_PASSWORD:?}
      MYSQL_ROOT_PASSWORD: ${DB_ROOT_PASSWORD:?}
    volumes: ["db:/var/lib/mysql"]

volumes:
  files: *safe
  db: *safe
