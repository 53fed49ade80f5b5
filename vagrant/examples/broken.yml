# A bad release of flask-redis.yml: its page ends at once, with a traceback.
#
#   clusterctl deploy -c flask-redis.yml -c broken.yml shop
#   clusterctl stack rollback shop
services:
  web:
    entrypoint: [python3, -c, "import flaks"]
