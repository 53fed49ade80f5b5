FROM postgres:17-trixie
RUN apt-get update \
    && apt-get install -y --no-install-recommends patroni/trixie python3-etcd etcd-server etcd-client curl \
    && rm -rf /var/lib/apt/lists/*
USER postgres
STOPSIGNAL SIGTERM
CMD ["patroni", "/patroni.yml"]
