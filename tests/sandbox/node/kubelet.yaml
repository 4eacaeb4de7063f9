apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
maxPods: 250
# Nothing answers at this address. Without one, every pod gets warning events about its DNS policy.
clusterDNS: [10.96.0.10]
resolvConf: ""
# Otherwise a missing image waits for all others that are missing, and its cause is "pull QPS exceeded".
serializeImagePulls: false
registryPullQPS: 0
volumeStatsAggPeriod: 5s
volumePluginDir: /var/lib/volume-plugins
tlsCertFile: /run/node/server.crt
tlsPrivateKeyFile: /run/node/server.key
authentication: {x509: {clientCAFile: /run/node/ca.crt}}
# The disk is the machine's. How full it is must not evict pods or remove images, which cannot be pulled again.
evictionHard: {memory.available: 50Mi}
imageGCHighThresholdPercent: 100
