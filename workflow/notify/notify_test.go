package notify

import (
	"encoding/json"
	"html"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestMatches(t *testing.T) {
	subscriptions := []*weirv1.Subscription{
		{To: "pager", Events: []string{Failure, Deadline}}, {To: "chat", Events: []string{Success, Deadline}}, {To: "pager", Events: []string{Failure}},
	}
	for event, want := range map[string][]string{
		Failure: {"pager"}, StartFailure: {"pager"}, Deadline: {"pager", "chat"}, Success: {"chat"}, Approval: nil,
	} {
		if got := Matches(subscriptions, event); !slices.Equal(got, want) {
			t.Errorf("%s goes to %v, want %v", event, got, want)
		}
	}
}

func TestBackoff(t *testing.T) {
	for _, c := range []struct {
		failures     uint32
		retryAfterMS uint64
		want         time.Duration
	}{
		{1, 0, time.Second},
		{4, 0, 8 * time.Second},
		{1 << 31, 0, 5 * time.Minute},
		{1, 90_000, 90 * time.Second},
		{4, 1000, 8 * time.Second},
		{1, 1 << 63, time.Hour},
	} {
		if got := Backoff(c.failures, c.retryAfterMS); got != c.want {
			t.Errorf("Backoff(%d, %d) = %v, want %v", c.failures, c.retryAfterMS, got, c.want)
		}
	}
}

// The vector is the one with which the reference libraries of Standard Webhooks are tested.
func TestSignatureMatchesStandardWebhooks(t *testing.T) {
	e, _, err := ParseEndpoint("http://localhost/hook", SecretPrefix+"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	if err != nil {
		t.Fatal(err)
	}
	got := sign(e.Key, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
		t.Errorf("signature %s, want %s", got, want)
	}
}

func TestInvalidEndpointIsNotQuoted(t *testing.T) {
	for _, c := range [][2]string{
		{"localhost/hidden", ""},
		{"ftp://localhost/hidden", ""},
		{"http:///hidden", ""},
		{"http://localhost/hidden\n", ""},
		{"http://localhost/%hidden", ""},
		{"http://localhost/" + strings.Repeat("hidden", 400), ""},
		{"http://localhost/", "hidden"},
		{"http://localhost/", SecretPrefix + "hiddenAA"},
	} {
		if _, _, err := ParseEndpoint(c[0], c[1]); err == nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%.40q: %v", c, err)
		}
	}
	if _, origin, err := ParseEndpoint("https://user:hidden@localhost:8443/hidden?hidden", ""); origin != "https://localhost:8443" {
		t.Errorf("origin %q, %v", origin, err)
	}
}

func TestJSONPayload(t *testing.T) {
	at := timestamppb.New(time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC))
	n := &weirv1.Notification{
		Id: "msg_1", Event: Failure, Time: at, Title: "Run 7 of nightly failed", Cause: "no rows", Team: "default",
		Workflow: "nightly", Run: 7, RunId: "R", Step: "load", Schedule: "nightly", ScheduledAt: at,
	}
	const want = `{"id":"msg_1","type":"failure","timestamp":"2026-03-01T03:00:00Z","data":{"title":"Run 7 of nightly failed","cause":"no rows",` +
		`"link":"http://localhost/runs/7","team":"default","workflow":"nightly","run":7,"run_id":"R","step":"load","schedule":"nightly",` +
		`"scheduled_at":"2026-03-01T03:00:00Z"}}`
	if got := string(render(n, FormatJSON, "http://localhost/")); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func FuzzUsersTextStaysText(f *testing.F) {
	for _, text := range []string{
		`"}],"channel":"#all`, "<!channel> <@U1> <http://localhost|click> @here *bold* :fire: &amp;", "\xff\x00\n", " ",
		strings.Repeat("&", 4000), strings.Repeat("é", 400),
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n := &weirv1.Notification{Event: Approval, Title: "Run 1 of w awaits approval of step ok", Run: 1, Cause: Excerpt(text)}
		if utf8.ValidString(text) && len(text) <= MaxCauseBytes && n.Cause != text {
			t.Fatalf("%q became %q", text, n.Cause)
		}
		var generic payload
		if err := json.Unmarshal(render(n, FormatJSON, "http://localhost"), &generic); err != nil || generic.Data.Cause != n.Cause {
			t.Fatalf("JSON has the cause %q, %v", generic.Data.Cause, err)
		}
		var slack struct {
			Text   string
			Blocks []struct{ Text struct{ Type, Text string } }
		}
		if err := json.Unmarshal(render(n, FormatSlack, "http://localhost"), &slack); err != nil {
			t.Fatal(err)
		}
		if slack.Text != n.Title || slack.Blocks[0].Text.Text != "*<http://localhost/runs/1|"+n.Title+">*" {
			t.Fatalf("the heading is %+v", slack)
		}
		if strings.TrimSpace(n.Cause) == "" {
			if len(slack.Blocks) > 1 {
				t.Fatal("a block is empty")
			}
			return
		}
		cause := slack.Blocks[1].Text
		if cause.Type != "plain_text" || strings.ContainsAny(cause.Text, "<>") || html.UnescapeString(cause.Text) != n.Cause || len(cause.Text) > 3000 {
			t.Fatalf("Slack gets %+v for %q", cause, n.Cause)
		}
	})
}
