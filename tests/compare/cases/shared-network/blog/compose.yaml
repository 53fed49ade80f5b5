services:
  blog:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sh -c 'mkdir -p /www/cgi-bin; echo blog >/www/index.html; cp /client /www/cgi-bin; chmod +x /www/cgi-bin/client; exec httpd -f -p 0.0.0.0:80 -h /www'
    volumes: ["./client:/client:ro"]
    networks: [default, front]
  db:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sh -c 'mkdir -p /www; echo db-of-the-blog >/www/index.html; exec httpd -f -h /www'
networks:
  front:
    external: true
