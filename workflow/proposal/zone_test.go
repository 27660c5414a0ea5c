package proposal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestTimesWithAnOffsetGetAWarning(t *testing.T) {
	for offset, wantWarning := range map[string]bool{"+09:00": true, ".000000-0330": true, "": false, "Z": false, "+00:00": false} {
		p, _ := propose(t, inspect(t, "at,price", func(r *rand.Rand, _ int) string {
			return fmt.Sprintf("2025-03-%02d %02d:10:00%s,%v", 1+r.IntN(28), r.IntN(24), offset, r.Float64())
		}))
		got := fmt.Sprint(p.ColumnWarnings(nil))
		if strings.Contains(got, "column at: its times have offsets such as "+strings.TrimLeft(offset, ".0")) != wantWarning {
			t.Errorf("offset %q: warnings are %s", offset, got)
		}
		if got := p.ColumnWarnings(map[string]string{"split.zone": `"Asia/Tokyo"`}); len(got) > 0 {
			t.Errorf("offset %q, with a zone: warnings are %s", offset, got)
		}
	}
}
