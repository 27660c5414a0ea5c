package transport

import "testing"

func TestFallbackRequiresResponsiveServer(t *testing.T) {
	for name, test := range map[string]struct {
		usual transport
		tries []outcome
		do    verdict
		by    transport
	}{
		"direct is tried first":                     {direct, nil, actionTry, direct},
		"direct works":                              {direct, []outcome{responded}, actionUse, direct},
		"an unreachable server causes no fallback":  {direct, []outcome{unreachable}, actionGiveUp, direct},
		"a broken connection tries gRPC":            {direct, []outcome{noResponse}, actionTry, streamed},
		"the server dies before gRPC is tried":      {direct, []outcome{noResponse, unreachable}, actionGiveUp, direct},
		"neither transport responds":                {direct, []outcome{noResponse, noResponse}, actionGiveUp, direct},
		"direct gets a second attempt":              {direct, []outcome{noResponse, responded}, actionTry, direct},
		"direct works after a restart":              {direct, []outcome{noResponse, responded, responded}, actionUse, direct},
		"direct fails twice":                        {direct, []outcome{noResponse, responded, noResponse}, actionUse, streamed},
		"the server dies before the second attempt": {direct, []outcome{noResponse, responded, unreachable}, actionGiveUp, direct},
		"gRPC is tried first after a fallback":      {streamed, nil, actionTry, streamed},
		"gRPC still works":                          {streamed, []outcome{responded}, actionUse, streamed},
		"an unreachable server causes no switch":    {streamed, []outcome{unreachable}, actionGiveUp, streamed},
		"gRPC stops working":                        {streamed, []outcome{noResponse}, actionTry, direct},
		"direct works again":                        {streamed, []outcome{noResponse, responded}, actionUse, direct},
		"neither responds after a fallback":         {streamed, []outcome{noResponse, noResponse}, actionGiveUp, streamed},
		"the server dies during the switch":         {streamed, []outcome{noResponse, unreachable}, actionGiveUp, streamed},
	} {
		do, via := decide(test.usual, test.tries)
		if do != test.do || do != actionGiveUp && via != test.by {
			t.Errorf("%s: verdict %d by %d, want %d by %d", name, do, via, test.do, test.by)
		}
	}
}
