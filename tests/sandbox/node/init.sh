#!/usr/bin/env bash
# The first process in the namespaces of a node. When it ends, the kernel ends all others and drops the mounts and the network.
# Its working directory is the node's folder.
set -euo pipefail
address=10.88.0.1

mount_cgroups() {
  if [ ! -s hierarchies ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    # A cgroup that has processes cannot pass controllers on to its children.
    mkdir /sys/fs/cgroup/init
    echo 1 >/sys/fs/cgroup/init/cgroup.procs
    local controller controllers
    read -ra controllers </sys/fs/cgroup/cgroup.controllers
    for controller in "${controllers[@]}"; do echo "+$controller" >/sys/fs/cgroup/cgroup.subtree_control; done
    return
  fi
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  local name options
  while read -r name options; do
    mkdir "/sys/fs/cgroup/$name"
    mount -t cgroup -o "$options" cgroup "/sys/fs/cgroup/$name"
  done <hierarchies
}

start() { "$@" >"/var/log/$1.log" 2>&1 & }

hostname node
mount -t sysfs sysfs /sys
mount_cgroups
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/node
mount --bind . /run/node
mount --bind var /var/lib
mount --bind log /var/log
mount --make-rshared /
cd /run/node

ip link set lo up
ip link add cni0 address 02:00:0a:58:00:01 type bridge
ip address add $address/16 dev cni0
ip link set cni0 up
# The addresses of Services. There is no other route.
ip route add 10.96.0.0/24 dev cni0
echo 1 >/proc/sys/net/ipv4/ip_forward

start etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
start containerd --config containerd.toml
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $address --service-cluster-ip-range 10.96.0.0/24 \
  --tls-cert-file server.crt --tls-private-key-file server.key --client-ca-file ca.crt --authorization-mode RBAC \
  --service-account-key-file accounts.pub --service-account-signing-key-file accounts.key \
  --service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP \
  --kubelet-client-certificate admin.crt --kubelet-client-key admin.key --kubelet-certificate-authority ca.crt
until kubectl --kubeconfig kubeconfig --cache-dir /run/kubectl get --raw /readyz >/dev/null 2>&1; do sleep 0.3; done
# On a busy machine, a late heartbeat must not mark all pods as not ready.
start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --node-monitor-grace-period 1h \
  --service-account-private-key-file accounts.key --root-ca-file ca.crt --kube-api-qps 200 --kube-api-burst 200
start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
start kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip $address
start kube-proxy --config kube-proxy.yaml
wait
