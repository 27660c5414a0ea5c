package learned

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// digestDigits is the length of a file's digest, as in model.History.Data.
const digestDigits = 16

// storedScheme begins the path of a file in the blob store: "stored:DIGEST/NAME" or "stored:DIGEST/DIRECTORY/NAME".
const storedScheme = "stored:"

// DigestOf returns the digest by which a ledger and a model's history list a file.
func DigestOf(f dataloader.File) string { return f.SHA256[:min(digestDigits, len(f.SHA256))] }

// Place is what the path of a file says about its records.
type Place struct {
	// Name stays the same when the file is written again: its key=value directories, or else its path. The
	// output of a step without a date in those has its dataloader.File.Period too.
	Name string
	// IsDirectory is set for a Hive partition.
	IsDirectory bool
	// Date is the day, as YYYY-MM-DD, by which the partition or the file is named. It is empty if there is none.
	Date string
	// Archive is the digest of the stored directory that has the file, if there is one.
	Archive string
}

var datePattern = lazyregexp.New(`(?:^|\D)((?:19|20)\d\d)[-_/]?(\d\d)[-_/]?(\d\d)(?:\D|$|\d\d(?:\D|$))`)

// PlaceOf returns the place of a file.
func PlaceOf(f dataloader.File) Place {
	p := placeOfPath(f.Path)
	if f.Period != "" {
		p.Name += " of " + f.Period
		p.Date, _, _ = strings.Cut(f.Period, "T")
	}
	return p
}

func placeOfPath(file string) (p Place) {
	name, _, _ := strings.Cut(file, "?") // A URL may have options.
	if stored, isStored := strings.CutPrefix(name, storedScheme); isStored {
		digest, inner, _ := strings.Cut(stored, "/")
		name = inner
		if directory, member, isMember := strings.Cut(inner, "/"); isMember {
			p.Archive = digest
			if !strings.Contains(directory, "=") {
				name = member
			}
		}
	}
	segments := strings.Split(path.Dir(name), "/")
	first := len(segments)
	for first > 0 && strings.Index(segments[first-1], "=") > 0 {
		first--
	}
	if keys := segments[first:]; len(keys) > 0 {
		p.Name, p.IsDirectory, p.Date = strings.Join(keys, "/")+"/", true, dateOfKeys(keys)
		return p
	}
	p.Name, p.Date = name, dateIn(path.Base(name))
	return p
}

// WithOrigin returns a set of a split with what Plan must know of its origin. setting is the split's data, and period its
// TaskSpec.period. For a replay, listed holds the files of the original job instead.
func WithOrigin(data dataloader.Dataset, setting, period string, listed []dataloader.File) dataloader.Dataset {
	periods := make(map[string]string)
	for _, f := range listed {
		periods[f.Path] = f.Period
	}
	data.Partial, data.Files = isPartial(setting, data.Files), slices.Clone(data.Files)
	for i, f := range data.Files {
		if listed != nil {
			data.Files[i].Period = periods[f.Path]
		} else if strings.HasPrefix(f.Path, storedScheme) && PlaceOf(f).Date == "" {
			data.Files[i].Period = period
		}
	}
	return data
}

// isPartial reports whether the setting data of a split has named files of a partition, rather than its directory.
func isPartial(data string, files []dataloader.File) bool {
	return slices.ContainsFunc(files, func(f dataloader.File) bool {
		isMatched, _ := path.Match(data, f.Path)
		return (isMatched || f.Path == data) && PlaceOf(f).IsDirectory
	})
}

// locationOf returns the path of a file, without the digest that changes whenever a stored directory does.
func locationOf(f dataloader.File) string {
	if stored, isStored := strings.CutPrefix(f.Path, storedScheme); isStored {
		_, inner, _ := strings.Cut(stored, "/")
		return storedScheme + inner
	}
	return f.Path
}

// dateOfKeys returns the date among the key=value directories of a partition, or "".
func dateOfKeys(directories []string) string {
	values := make(map[string]string)
	for _, directory := range directories {
		key, value, _ := strings.Cut(directory, "=")
		if date := dateIn(value); date != "" && strings.HasPrefix(value, date[:4]) {
			return date
		}
		values[strings.ToLower(key)] = value
	}
	if day, err := time.Parse("2006-1-2", values["year"]+"-"+values["month"]+"-"+values["day"]); err == nil {
		return day.Format(time.DateOnly)
	}
	return ""
}

// dateIn returns the first date in a name, or "".
func dateIn(name string) string {
	match := datePattern().FindStringSubmatch(name)
	if match == nil {
		return ""
	}
	date := strings.Join(match[1:], "-")
	if _, err := time.Parse(time.DateOnly, date); err != nil {
		return ""
	}
	return date
}

// group is the files of one place, by their indexes in a list.
type group struct {
	Place
	files []int
}

// groupFiles divides a list of files by their places, in the order of their first files.
func groupFiles(files []dataloader.File) (groups []group) {
	index := make(map[string]int)
	for i, f := range files {
		place := PlaceOf(f)
		at, isKnown := index[place.Name]
		if !isKnown {
			at = len(groups)
			index[place.Name] = at
			groups = append(groups, group{Place: place})
		}
		groups[at].files = append(groups[at].files, i)
	}
	return groups
}
