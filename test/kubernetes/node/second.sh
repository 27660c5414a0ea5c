# Prepares the namespaces of the second node, whose directory is the current one.
set -e
hostname node2
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind log /var/log
mount --make-rshared /

# A kubelet removes the cgroups of pods that it does not know, so this one gets a root of its own.
for hierarchy in /sys/fs/cgroup/*; do mkdir "$hierarchy/node2"; done
for file in cpuset.cpus cpuset.mems; do cat /sys/fs/cgroup/cpuset/$file >/sys/fs/cgroup/cpuset/node2/$file; done

echo 1 >/proc/sys/net/ipv4/ip_forward
ip link set lo up
ip link set eth1 up
ip address add 10.70.0.2/24 dev eth1
ip route add 10.71.0.0/16 dev eth1
ip route add 10.72.1.0/24 via 10.70.0.1
