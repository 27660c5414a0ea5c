package transport

import "testing"

func TestFallbackRequiresResponsiveServer(t *testing.T) {
	for name, test := range map[string]struct {
		preferred     transport
		attempts      []outcome
		wantAction    action
		wantTransport transport
	}{
		"direct is tried first":                     {transportDirect, nil, actionTry, transportDirect},
		"direct works":                              {transportDirect, []outcome{outcomeResponded}, actionUse, transportDirect},
		"an unreachable server causes no fallback":  {transportDirect, []outcome{outcomeUnreachable}, actionGiveUp, transportDirect},
		"a broken connection tries gRPC":            {transportDirect, []outcome{outcomeNoResponse}, actionTry, transportGRPC},
		"the server dies before gRPC is tried":      {transportDirect, []outcome{outcomeNoResponse, outcomeUnreachable}, actionGiveUp, transportDirect},
		"neither transport responds":                {transportDirect, []outcome{outcomeNoResponse, outcomeNoResponse}, actionGiveUp, transportDirect},
		"direct gets a second attempt":              {transportDirect, []outcome{outcomeNoResponse, outcomeResponded}, actionTry, transportDirect},
		"direct works after a restart":              {transportDirect, []outcome{outcomeNoResponse, outcomeResponded, outcomeResponded}, actionUse, transportDirect},
		"direct fails twice":                        {transportDirect, []outcome{outcomeNoResponse, outcomeResponded, outcomeNoResponse}, actionUse, transportGRPC},
		"the server dies before the second attempt": {transportDirect, []outcome{outcomeNoResponse, outcomeResponded, outcomeUnreachable}, actionGiveUp, transportDirect},
		"gRPC is tried first after a fallback":      {transportGRPC, nil, actionTry, transportGRPC},
		"gRPC still works":                          {transportGRPC, []outcome{outcomeResponded}, actionUse, transportGRPC},
		"an unreachable server causes no switch":    {transportGRPC, []outcome{outcomeUnreachable}, actionGiveUp, transportGRPC},
		"gRPC stops working":                        {transportGRPC, []outcome{outcomeNoResponse}, actionTry, transportDirect},
		"direct works again":                        {transportGRPC, []outcome{outcomeNoResponse, outcomeResponded}, actionUse, transportDirect},
		"neither responds after a fallback":         {transportGRPC, []outcome{outcomeNoResponse, outcomeNoResponse}, actionGiveUp, transportGRPC},
		"the server dies during the switch":         {transportGRPC, []outcome{outcomeNoResponse, outcomeUnreachable}, actionGiveUp, transportGRPC},
	} {
		got, via := decide(test.preferred, test.attempts)
		if got != test.wantAction || (got != actionGiveUp && via != test.wantTransport) {
			t.Errorf("%s: verdict %d by %d, want %d by %d", name, got, via, test.wantAction, test.wantTransport)
		}
	}
}
