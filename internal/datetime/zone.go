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

// zoneinfo is the time zone database of the IANA as Go's releases have it. Package time would ask the machine first, and machines have
// different years of it. Another one changes what models see of some instants: copy it from $GOROOT/lib/time with care.
//
//go:embed zoneinfo.zip
var zoneinfo string

// Zone returns a time zone by its name in the database of the IANA, such as Europe/Berlin. No name means UTC.
func Zone(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	files, err := zip.NewReader(strings.NewReader(zoneinfo), int64(len(zoneinfo)))
	if err != nil {
		return nil, fmt.Errorf("moment: embedded time zone data: %w", err)
	}
	similar := "Europe/Berlin"
	for _, file := range files.File {
		if strings.HasSuffix(file.Name, "/") {
			continue // a folder
		}
		if file.Name != name {
			if strings.EqualFold(file.Name, name) || strings.EqualFold(path.Base(file.Name), strings.ReplaceAll(name, " ", "_")) {
				similar = file.Name
			}
			continue
		}
		content, err := file.Open()
		if err != nil {
			return nil, fmt.Errorf("moment: zone %s: %w", name, err)
		}
		data, err := io.ReadAll(content)
		if err != nil {
			return nil, fmt.Errorf("moment: zone %s: %w", name, err)
		}
		return time.LoadLocationFromTZData(name, data)
	}
	return nil, fmt.Errorf("unknown time zone %.40q; use an IANA name such as %s, or UTC", name, similar)
}
