apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDomain: cluster.local
clusterDNS: [10.70.0.1]
resolvConf: ""
# Only the API server can reach the kubelet, for logs and exec.
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
# The kubelet must leave the host alone, and accept it as it is.
featureGates: {KubeletInUserNamespace: true}
oomScoreAdj: 0
makeIPTablesUtilChains: false
volumePluginDir: $DIR/plugins
failCgroupV1: false
failSwapOn: false
# No image can be pulled again, and the host's disk may be nearly full.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
