package learned

import (
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

func TestPlaceOf(t *testing.T) {
	for path, want := range map[string]Place{
		"/logs/day=2026-03-01/part-0.csv":              {Name: "day=2026-03-01/", IsDirectory: true, Date: "2026-03-01"},
		"s3://b/logs/dt=20260301/hour=4/a.parquet?x=y": {Name: "dt=20260301/hour=4/", IsDirectory: true, Date: "2026-03-01"},
		"/logs/year=2026/month=3/day=1/a.csv":          {Name: "year=2026/month=3/day=1/", IsDirectory: true, Date: "2026-03-01"},
		"/logs/country=US/a.csv":                       {Name: "country=US/", IsDirectory: true},
		"/logs/user=u20260301/a.csv":                   {Name: "user=u20260301/", IsDirectory: true},
		"/logs/clicks-2026-03-01.csv":                  {Name: "/logs/clicks-2026-03-01.csv", Date: "2026-03-01"},
		"/logs/2026-13-01.csv":                         {Name: "/logs/2026-13-01.csv"},
		"/2026-03-01/today.csv":                        {Name: "/2026-03-01/today.csv"},
		"stored:abc/logs/day=2026-03-01/a.csv":         {Name: "day=2026-03-01/", IsDirectory: true, Date: "2026-03-01", Archive: "abc"},
		"stored:abc/logs/a.csv":                        {Name: "a.csv", Archive: "abc"},
	} {
		if got := PlaceOf(dataloader.File{Path: path}); got != want {
			t.Errorf("%s: got %+v, want %+v", path, got, want)
		}
	}
}

func TestIsPartial(t *testing.T) {
	files := []dataloader.File{{Path: "/logs/day=2026-03-01/a.csv"}}
	for data, want := range map[string]bool{
		"/logs": false, "/logs/day=2026-03-01": false, "/logs/day=*": false, "/logs/day=*/a*.csv": true, files[0].Path: true,
	} {
		if got := isPartial(data, files); got != want {
			t.Errorf("%s: got %v, want %v", data, got, want)
		}
	}
}
