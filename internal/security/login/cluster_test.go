package login

import (
	"path/filepath"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func clusterAt(addresses ...string) *weirv1.GetClusterResponse {
	cluster := new(weirv1.GetClusterResponse)
	for _, address := range addresses {
		cluster.Coordinators = append(cluster.Coordinators, &weirv1.Coordinator{Address: address})
	}
	return cluster
}

// The first admin logs in while the cluster has a single coordinator, which may later fail.
func TestUpdateAddressesSavesNewCoordinators(t *testing.T) {
	t.Setenv("WEIR_CONTEXT", filepath.Join(t.TempDir(), "context.json"))
	t.Setenv("WEIR_ADDR", "")
	t.Setenv("WEIR_TOKEN", "")
	first := Cluster{Addresses: []string{"10.0.0.1:7070"}, Token: "ours", Name: "prod"}
	if err := first.MakeCurrent(); err != nil {
		t.Fatal(err)
	}
	addresses := []string{"10.0.0.1:7070", "10.0.0.2:7070", "10.0.0.3:7070"}
	byEnvironment := Cluster{Addresses: []string{"10.0.9.9:7070"}, Token: "ours", Name: "prod"}
	for _, step := range []struct {
		login   Cluster
		cluster *weirv1.GetClusterResponse
		want    []string
	}{
		{byEnvironment, clusterAt("10.0.9.9:7070", "10.0.9.8:7070"), first.Addresses},
		{first, clusterAt(addresses...), addresses},
	} {
		if err := step.login.updateAddresses(step.cluster); err != nil {
			t.Fatal(err)
		}
		saved, err := Saved()
		if err != nil {
			t.Fatal(err)
		}
		now, err := Load()
		if err != nil || !slices.Equal(now.Addresses, step.want) || !slices.Equal(saved["prod"].Addresses, step.want) {
			t.Errorf("current addresses %v, saved addresses %v, want %v (%v)", now.Addresses, saved["prod"].Addresses, step.want, err)
		}
	}
}

func TestCoordinatorAddressesKeepsLoopback(t *testing.T) {
	local := []string{"127.0.0.1:7070", "127.0.0.1:7080", "127.0.0.1:7090"}
	for _, c := range []struct{ known, members, want []string }{
		{local[:1], local, local},
		{local, local, local},
		{[]string{"localhost:1", "localhost:2"}, []string{"10.0.0.1:7070"}, []string{"localhost:1", "localhost:2", "10.0.0.1:7070"}},
	} {
		if got := CoordinatorAddresses(Cluster{Addresses: c.known}, clusterAt(c.members...)); !slices.Equal(got, c.want) {
			t.Errorf("from %v: %v, want %v", c.known, got, c.want)
		}
	}
}
