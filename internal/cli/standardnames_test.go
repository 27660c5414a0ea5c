package cli

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestOldAndNewFlagNamesSetTheSameValue(t *testing.T) {
	for _, c := range []struct{ command, name, old, value string }{
		{"token create", "user", "for", "anna"},
		{"token create", "role", "right", "admin"},
		{"token rm", "user", "for", "anna"},
		{"team add", "role", "right", "admin"},
		{"team rm", "user", "person", "anna"},
		{"admin audit", "user", "person", "anna"},
		{"queue", "user", "person", "anna"},
		{"logout", "revoke", "end", "true"},
		{"data share", "revoke", "end", "true"},
		{"model share", "revoke", "end", "true"},
		{"data synth", "offset", "first", "7"},
		{"queue simulate", "grace-period", "handover", "7s"},
		{"agent", "engine-binary", "engine-program", "/opt/weir"},
	} {
		for _, typed := range []string{c.name, c.old} {
			cmd, _, err := newRootCommand().Find(strings.Fields(c.command))
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.ParseFlags([]string{"--" + typed + "=" + c.value}); err != nil {
				t.Errorf("%s --%s: %v", c.command, typed, err)
			} else if got := cmd.Flags().Lookup(c.name).Value.String(); got != c.value {
				t.Errorf("%s --%s: --%s is %q, want %q", c.command, typed, c.name, got, c.value)
			}
		}
	}
}

func TestMaxWaitIsAnotherNameForPatience(t *testing.T) {
	old, err := parseQueueSettings("q", []byte("patience: 2d"))
	if err != nil {
		t.Fatal(err)
	}
	settings, err := parseQueueSettings("q", []byte("max_wait: 2d"))
	if err != nil || !proto.Equal(settings, old) {
		t.Fatalf("got %v, %v; want %v", settings, err, old)
	}
	if printed := formatQueueSettings(settings); !strings.Contains(printed, "\npatience: 2d\n") {
		t.Errorf("the output must keep the key that earlier releases read:\n%s", printed)
	}
	for text, want := range map[string]string{
		"max_wait: 2d\npatience: 2d": "q:2:11: max_wait and patience are the same setting",
		"max_wait: soon":             "q:1:11: max_wait must be a duration",
	} {
		if _, err := parseQueueSettings("q", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}
