# /etc/quorate/quorate.yml: a single-member cluster. On further members, replace initial-cluster with join.
name: m1
data-dir: /var/lib/quorate/data
rejoin-file: /var/lib/quorate-rejoin/rejoin.json
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380
initial-cluster: m1=http://127.0.0.1:2380
initial-cluster-token: quorate
log-outputs: [stderr]
