services:
  web:
    build: .
    ports:
      - "8000:5000"
  redis:
    image: redis:7
    volumes:
      - data:/data

volumes:
  data:
