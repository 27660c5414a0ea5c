package budget

import (
	"flag"
	"fmt"
	"testing"
)

func TestOnlyShortRunsOutsideCIAreReduced(t *testing.T) {
	defer flag.Set("test.short", fmt.Sprint(testing.Short()))
	for _, c := range []struct{ short, ci, want string }{
		{"true", "", "quick"}, {"true", "true", "full"}, {"false", "", "full"}, {"false", "true", "full"},
	} {
		t.Setenv("CI", c.ci)
		if err := flag.Set("test.short", c.short); err != nil {
			t.Fatal(err)
		}
		ran := false
		t.Run("gated", func(t *testing.T) {
			FullOnly(t)
			ran = true
		})
		if got := Size("quick", "full"); got != c.want || ran != (c.want == "full") {
			t.Errorf("-short=%s CI=%s: the size is %s, want %s; the gated test ran: %t", c.short, c.ci, got, c.want, ran)
		}
	}
}
