package coordinator

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// TestRulesForEveryMethodAndRole compares the permission matrix of all gRPC methods with a golden file.
func TestRulesForEveryMethodAndRole(t *testing.T) {
	const secret, path = "s", "testdata/rights.txt"
	c, err := New(Config{ID: "a", Peers: []Peer{{ID: "a"}}, Token: secret}, Network{}, nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	withToken := func(token string) context.Context {
		return metadata.NewIncomingContext(context.Background(), metadata.Pairs(control.AuthorizationKey, "Bearer "+token))
	}
	var table strings.Builder
	fmt.Fprintln(&table, "# Who may call what: by machines, and by people with a right in the team where they work, in another team alone, or over the cluster.")
	fmt.Fprintf(&table, "%-64s %-24s %-10s %-10s %s\n", "method", "machines", "own team", "other team", "cluster")
	methods := []string{"/weir.v1.Control/Unknown", "/unknown.Service/Method"}
	for name, service := range c.newServer().GetServiceInfo() {
		for _, method := range service.Methods {
			methods = append(methods, "/"+name+"/"+method.Name)
		}
	}
	for method := range auth.Rules() {
		if !slices.Contains(methods, method) {
			t.Errorf("%s has a rule but no handler", method)
		}
	}
	slices.Sort(methods)
	for _, method := range methods {
		r, known := auth.Rules()[method]
		if !known && !strings.Contains(method, "nknown") {
			t.Errorf("%s has no rule, so every call is denied", method)
		}
		var machines []string
		for name, token := range map[string]string{
			"secret": secret, "node": keyring.NodeToken(secret), "task": keyring.TaskToken(secret, "run/step/1/worker/0/1"),
			"forged": "run/step/1/worker/0/1." + keyring.NodeToken(secret), "none": "",
		} {
			_, _, err := c.auth.Authorize(withToken(token), method)
			switch code := status.Code(err); {
			case code == codes.OK:
				machines = append(machines, name)
			case name == "forged" || name == "none":
				if code != codes.Unauthenticated {
					t.Errorf("%s with the token %s: got %v, want Unauthenticated", method, name, err)
				}
			case code != codes.PermissionDenied:
				t.Errorf("%s by %s: %v", method, name, err)
			}
		}
		if _, _, err := c.auth.Authorize(context.Background(), method); status.Code(err) != codes.Unauthenticated {
			t.Errorf("%s without metadata: %v", method, err)
		}
		slices.Sort(machines)
		minRole := func(caller func(rbac.Role) rbac.Caller) string {
			for _, role := range []rbac.Role{rbac.None, rbac.Viewer, rbac.Submitter, rbac.Operator, rbac.Admin} {
				if r.AllowsUser(caller(role)) {
					return strings.ReplaceAll(role.String(), "none", "anybody")
				}
			}
			return "-"
		}
		fmt.Fprintf(&table, "%-64s %-24s %-10s %-10s %s\n", method, strings.Join(machines, " "),
			minRole(func(r rbac.Role) rbac.Caller {
				return rbac.Caller{Name: "anna", Team: "vision", Roles: map[string]rbac.Role{"vision": r}}
			}),
			minRole(func(r rbac.Role) rbac.Caller {
				return rbac.Caller{Name: "anna", Team: "vision", Roles: map[string]rbac.Role{"speech": r}}
			}),
			minRole(func(r rbac.Role) rbac.Caller { return rbac.Caller{Name: "anna", Team: "vision", ClusterRole: r} }))
	}
	if flag.Lookup("rewrite").Value.String() == "true" { // The flag is defined in mlflow_test.go.
		if err := os.WriteFile(path, []byte(table.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(table.String()) {
		if !strings.Contains(string(want), line) {
			t.Errorf("%s lacks the line: %s", path, line)
		}
	}
	if table.String() != string(want) {
		t.Errorf("run 'go test ./coordinator -run %s -rewrite' to regenerate %s, and review each changed line", t.Name(), path)
	}
}
