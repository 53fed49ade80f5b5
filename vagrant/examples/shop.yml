services:
  web:
    image: flask-redis:1
    x-routes: ["https://shop.test -> 5000"]
    deploy: {replicas: 2}
  redis:
    image: redis:7
    volumes: ["data:/data"]
volumes:
  data:
