name: included
include: [parts/cache/cache.yaml]
