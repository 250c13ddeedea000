# /etc/quorate/quorate.yml: a single-member cluster. For more members, list all of them in initial-cluster on each.
name: m1
data-dir: /var/lib/quorate/data
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380
initial-cluster: m1=http://127.0.0.1:2380
initial-cluster-token: quorate
log-outputs: [stderr]
