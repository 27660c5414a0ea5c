// Package systemd tests the deb and rpm packages and their units on an emulated Debian machine with cgroup v2. The
// machine can reach no network. It runs the commands of docs/operations/systemd.md, and the checks in testdata/stages.sh.
package systemd
