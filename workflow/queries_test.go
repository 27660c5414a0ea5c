package workflow

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCacheKeyOfQuery(t *testing.T) {
	key := func(day string, files ...*weirv1.InputFile) string {
		config := fmt.Sprintf(`{"tables": {"t": "/data/t.csv"}, "query": "SELECT * FROM t WHERE day = :day", "parameters": {"day": %q}}`, day)
		return ResultKey(&weirv1.Run{Edition: 3, Files: files}, &weirv1.Step{Operator: "sql", Reuse: true, Config: config})
	}
	file, changed := &weirv1.InputFile{Path: "/data/t.csv", Sha256: "aa"}, &weirv1.InputFile{Path: "/data/t.csv", Sha256: "bb"}
	if first := key("2026-03-01", file); first == "" || first == key("2026-03-02", file) || first == key("2026-03-01", changed) {
		t.Error("the key does not cover the parameters and the tables")
	}
	if key("2026-03-01") != "" {
		t.Error("a query has a key although the run has not recorded its table")
	}
}
