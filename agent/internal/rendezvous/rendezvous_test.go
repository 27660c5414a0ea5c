package rendezvous

import (
	"slices"
	"strings"
	"testing"
)

func TestNCCLUsesTheInterfaceOfTheNode(t *testing.T) {
	for _, test := range []struct{ name, device, explicit, conf, want string }{
		{"by default", "eth1", "", "#NCCL_SOCKET_IFNAME=ib\nNCCL_DEBUG=WARN", "NCCL_SOCKET_IFNAME==eth1"},
		{"no interface has the address", "", "", "", ""},
		{"the step chooses", "eth1", "NCCL_SOCKET_IFNAME=ib", "", ""},
		{"the machine chooses", "eth1", "", "NCCL_DEBUG=WARN\nNCCL_SOCKET_IFNAME=ib", ""},
	} {
		if got := filterVariables(interfaceEnvironment(test.device, strings.Fields(test.explicit), test.conf), "NCCL"); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

// filterVariables returns the variables that have one of the prefixes, sorted and joined as "A=1 B=2".
func filterVariables(environment []string, prefixes ...string) string {
	var found []string
	for _, variable := range environment {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) }) {
			found = append(found, variable)
		}
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}
