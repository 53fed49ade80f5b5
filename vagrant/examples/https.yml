# Adds HTTPS on every node to the page of flask-redis.yml. A name that ends in .test gets its certificate from the cluster:
#
#   clusterctl deploy -c flask-redis.yml -c https.yml shop
#   clusterctl route ca >ca.crt
#   curl --cacert ca.crt --resolve shop.test:443:192.168.205.11 https://shop.test/
services:
  web:
    x-routes:
      - https://shop.test -> 5000
