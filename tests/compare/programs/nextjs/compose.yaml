services:
  web:
    image: nextjs:1
    restart: unless-stopped
    ports: ["3000:3000"]
    networks: [default, back]
  site:
    image: nextjs:1
    restart: unless-stopped
    ports: ["3001:3000"]
networks:
  back: {internal: true}
