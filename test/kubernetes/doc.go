// Package kubernetes starts a real Kubernetes cluster of one node: the control plane, a kubelet, containerd, kube-proxy
// and CoreDNS, with SeaweedFS as its S3 server. Cluster.AddNode adds a second node.
//
// Everything runs in Linux namespaces that are destroyed with the test binary and have no route out, so the host is not
// modified. A test package must call Main from its TestMain, and a test begins with Start.
package kubernetes
