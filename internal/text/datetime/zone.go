package datetime

import (
	"archive/zip"
	_ "embed" // for zoneinfo
	"fmt"
	"io"
	"path"
	"strings"
	"time"
)

// zoneinfo is the IANA time zone database from the Go distribution. It is embedded because package time prefers the
// host's copy, whose version varies between machines. Updating it from $GOROOT/lib/time changes the features that
// models compute for some instants, so do so with care.
//
//go:embed zoneinfo.zip
var zoneinfo string

// Zone returns the time zone with the given IANA name, such as Europe/Berlin. An empty name means UTC.
func Zone(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	files, err := zip.NewReader(strings.NewReader(zoneinfo), int64(len(zoneinfo)))
	if err != nil {
		return nil, fmt.Errorf("datetime: embedded time zone data: %w", err)
	}
	suggestion := "Europe/Berlin"
	for _, file := range files.File {
		if strings.HasSuffix(file.Name, "/") {
			continue // a directory
		}
		if file.Name != name {
			if strings.EqualFold(file.Name, name) || strings.EqualFold(path.Base(file.Name), strings.ReplaceAll(name, " ", "_")) {
				suggestion = file.Name
			}
			continue
		}
		content, err := file.Open()
		if err != nil {
			return nil, fmt.Errorf("datetime: zone %s: %w", name, err)
		}
		data, err := io.ReadAll(content)
		if err != nil {
			return nil, fmt.Errorf("datetime: zone %s: %w", name, err)
		}
		return time.LoadLocationFromTZData(name, data)
	}
	return nil, fmt.Errorf("unknown time zone %.40q; use an IANA name such as %s, or UTC", name, suggestion)
}
