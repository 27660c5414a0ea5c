package transport

import "testing"

func TestFramesAreGivenUpOnlyForAServerThatAnswers(t *testing.T) {
	for name, test := range map[string]struct {
		usual transport
		tries []outcome
		do    verdict
		by    transport
	}{
		"frames come first":                      {direct, nil, try, direct},
		"they pass":                              {direct, []outcome{answered}, take, direct},
		"a dead server is no reason for gRPC":    {direct, []outcome{unreachable}, giveUp, direct},
		"a broken connection may be one":         {direct, []outcome{unanswered}, try, streamed},
		"unless the server has died":             {direct, []outcome{unanswered, unreachable}, giveUp, direct},
		"or answers nobody":                      {direct, []outcome{unanswered, unanswered}, giveUp, direct},
		"frames get a second chance":             {direct, []outcome{unanswered, answered}, try, direct},
		"they pass after a restart":              {direct, []outcome{unanswered, answered, answered}, take, direct},
		"they do not pass":                       {direct, []outcome{unanswered, answered, unanswered}, take, streamed},
		"the server dies meanwhile":              {direct, []outcome{unanswered, answered, unreachable}, giveUp, direct},
		"gRPC comes first where it was needed":   {streamed, nil, try, streamed},
		"it still passes":                        {streamed, []outcome{answered}, take, streamed},
		"a dead server is no reason for frames":  {streamed, []outcome{unreachable}, giveUp, streamed},
		"it passes no more":                      {streamed, []outcome{unanswered}, try, direct},
		"now frames pass":                        {streamed, []outcome{unanswered, answered}, take, direct},
		"a server that answers nobody any more":  {streamed, []outcome{unanswered, unanswered}, giveUp, streamed},
		"a server that dies while it is changed": {streamed, []outcome{unanswered, unreachable}, giveUp, streamed},
	} {
		do, by := decide(test.usual, test.tries)
		if do != test.do || do != giveUp && by != test.by {
			t.Errorf("%s: verdict %d by %d, want %d by %d", name, do, by, test.do, test.by)
		}
	}
}
