services:
  db:
    image: busybox:1
    restart: unless-stopped
    command: sh -c 'trap "sleep 1; echo closed >>/out/db; exit" TERM; echo opened >>/out/db; echo run-$$(grep -c opened /out/db); sleep 9999 & wait'
    tmpfs: [/run]
    volumes: ["./out:/out"]
  always:
    image: busybox:1
    init: true
    restart: always
    command: sh -c 'echo always >/tmp/index.html; exec httpd -f -h /tmp'
    ports: ["8080:80"]
  dns:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sh -c 'echo fixed >/tmp/index.html; exec httpd -f -h /tmp'
    networks:
      lan: {ipv4_address: 172.29.7.53}
  client:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    networks: [lan]
networks:
  lan:
    ipam:
      config: [{subnet: 172.29.7.0/24}]
