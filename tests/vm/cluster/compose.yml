# All requests need the encrypted network between the nodes, and those to node1's port need the link of published ports too.
services:
  web:
    image: flask-redis:1
    ports: ["8080:5000"]
    x-routes: ["https://shop.test -> 5000"]
    deploy: {placement: {constraints: [node.hostname==node2]}}
  redis:
    image: redis:7
    deploy: {placement: {constraints: [node.hostname==node1]}}
networks:
  default: {driver_opts: {encrypted: ""}}
