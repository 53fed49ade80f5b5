scope: db
# Patroni caches addresses for ten minutes. A member's address changes with its task, but the service's address stays.
etcd3: {hosts: "etcd:2379", use_proxies: true}
restapi: {listen: "0.0.0.0:8008"}

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /var/lib/postgresql/data/pgdata
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  pg_hba:
    - local all all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256

# Applies to the first start only. Use `patronictl edit-config` afterwards.
bootstrap:
  initdb: [data-checksums, encoding: UTF8]
  dcs:
    # A commit waits for a replica, also while there is none. Only that replica can become the primary.
    synchronous_mode: true
    synchronous_mode_strict: true
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    # The primary keeps its log for an absent replica this long, up to max_slot_wal_keep_size.
    member_slots_ttl: 24h
    postgresql:
      use_pg_rewind: true
      parameters:
        max_slot_wal_keep_size: 10GB
        wal_sender_timeout: 10s
        # Keeps vacuum on the primary from cancelling a replica's dump.
        hot_standby_feedback: "on"
