# A page that counts its visits in redis, on another machine. It needs nodes with the host names node1 and node2.
# Network and images come first:
#
#   clusterctl network create -d overlay demo
#   clusterctl image load -i flask-redis.tar     # on any node
#   clusterctl image load -i redis.tar
#   clusterctl deploy -c flask-redis.yml shop
services:
  redis:
    image: redis:7
    networks:
      - demo
    volumes:
      - redis-data:/data # keeps the count when the container is replaced
    deploy:
      placement:
        constraints:
          - node.hostname==node2

  web:
    image: flask-redis:1
    environment:
      REDIS_HOST: redis
    ports:
      - published: 5000
        target: 5000
        mode: host # on the node where the task runs
    networks:
      - demo
    deploy:
      placement:
        constraints:
          - node.hostname==node1

networks:
  demo:
    external: true

volumes:
  redis-data:
