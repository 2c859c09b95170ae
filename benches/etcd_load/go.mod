module paddock/benches/etcd_load

go 1.27
