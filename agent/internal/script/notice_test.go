package script

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestScriptExtendsOnlyTheDefaultGracePeriod(t *testing.T) {
	const saving = `{"seconds": 100, "saving": true}`
	for name, c := range map[string]struct {
		request                   string
		sinceNotice, sinceRequest time.Duration
		isFixed, want             bool
	}{
		"a rank whose peer has failed":  {`{"seconds": 0}`, 6 * time.Second, time.Hour, false, false},
		"a long step":                   {`{"seconds": 60}`, 6 * time.Second, time.Hour, false, true},
		"a save after a long step":      {saving, 2 * time.Minute, time.Minute, false, true},
		"a save that takes too long":    {saving, 2 * time.Minute, 2 * time.Minute, false, false},
		"a script that keeps extending": {saving, time.Hour, 0, false, false},
		"a step that sets grace":        {saving, time.Second, 0, true, false},
	} {
		p := Process{Dir: t.TempDir(), HasFixedGrace: c.isFixed}
		for _, err := range []error{
			create(nil, filepath.Join(p.Dir, noticeFile), ""),
			create(nil, filepath.Join(p.Dir, graceFile), c.request),
			os.Chtimes(filepath.Join(p.Dir, graceFile), time.Time{}, time.Now().Add(-c.sinceRequest)),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := p.NeedsMoreTime(time.Now().Add(-c.sinceNotice)); got != c.want || p.WasCutOff() != (c.request == saving) {
			t.Errorf("%s: it needs more time: %t; a kill would cut off a save: %t", name, got, p.WasCutOff())
		}
	}
}
