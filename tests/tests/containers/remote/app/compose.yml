services:
  web:
    image: shop:${TAG}
    init: true
    ports: ["8080:5000"]
