package cli

import (
	"strings"
	"testing"
)

func TestAnswersSayWhatTheModelHasNeverSeen(t *testing.T) {
	const portion = `{"model_name":"m","model_version":"1","parameters":{"unknown_share":0.5,"unknown_categories":"store, city"},"outputs":[{"name":"prediction","data":[1,2]}]}`
	known := `{"model_name":"m","model_version":"1","outputs":[{"name":"prediction","data":[1,2,3,4,5,6]}]}`
	var out strings.Builder
	all := &answers{out: &out}
	for _, content := range []string{known, portion, strings.Replace(portion, "store, city", "city", 1)} {
		a, err := readAnswer(200, []byte(content))
		if err != nil {
			t.Fatal(err)
		}
		if err := all.add(a); err != nil {
			t.Fatal(err)
		}
	}
	if err := all.end(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "\n20 % of the categorical values were not seen in training and carry no information; affected columns: city, store\n") {
		t.Errorf("got\n%s", out.String())
	}
}
