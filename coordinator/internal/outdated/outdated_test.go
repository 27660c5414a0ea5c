package outdated

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

type files = map[string]string

// version stores files as a version of the dataset orders: one file as it is, or else a directory.
func version(t *testing.T, store blob.Store, number uint64, content files) *weirv1.NameUse {
	t.Helper()
	dir := t.TempDir()
	root := dir
	for name, text := range content {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if len(content) == 1 {
			root = path
		}
	}
	stored, err := cas.New(store).PutFile(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	value, _ := json.Marshal(stored)
	return &weirv1.NameUse{Kind: "data", Name: "orders", Version: number, Written: "orders@latest", Value: string(value)}
}

// marchRun returns the run for one day of March. Its step has the given settings, in which DATA is the dataset, and DAY,
// START and END describe the interval.
func marchRun(use *weirv1.NameUse, day int, zone *time.Location, operator, settings string) *weirv1.Run {
	start := time.Date(2026, 3, day, 0, 0, 0, 0, zone)
	end := start.AddDate(0, 0, 1).Format(time.RFC3339)
	embedded := strconv.Quote(use.Value)
	config := strings.NewReplacer(`"DATA/`, embedded[:len(embedded)-1]+"/", "DATA", use.Value, "DAY", start.Format(time.DateOnly),
		"START", start.Format(time.RFC3339), "END", end).Replace(settings)
	return &weirv1.Run{
		Names: []*weirv1.NameUse{use}, LogicalTime: &weirv1.LogicalTime{Time: end, IntervalEnd: end},
		Steps: []*weirv1.Step{{Name: "read", Operator: operator, Config: config, State: weirv1.StepState_STEP_STATE_SUCCEEDED}},
	}
}

// outdatedDays returns the days from March 1 to 6 that a change makes outdated, as digits.
func outdatedDays(t *testing.T, before, after files, zone *time.Location, operator, settings string) (days string) {
	t.Helper()
	store := newStore(t)
	use, now := version(t, store, 1, before), version(t, store, 2, after)
	for day := 1; day <= 6; day++ {
		// Each comparer is new, so all but the first read the stored cache.
		reason, err := explain(t.Context(), &comparer{store: store}, marchRun(use, day, zone, operator, settings), map[string]*weirv1.NameUse{use.Written: now})
		if err != nil {
			t.Fatal(err)
		}
		if reason != "" {
			days += strconv.Itoa(day)
		}
	}
	return days
}

// daily returns a file for each of the days of March, with the given amount.
func daily(amount int, days ...int) files {
	content := make(files)
	for _, day := range days {
		content[fmt.Sprintf("2026-03-%02d.csv", day)] = fmt.Sprintf("day,at,amount\n2026-03-%02d,2026-03-%02[1]dT12:00:00Z,%d\n", day, amount)
	}
	return content
}

func with(base files, changes ...files) files {
	content := maps.Clone(base)
	for _, c := range changes {
		maps.Copy(content, c)
	}
	return content
}

func query(text string) string {
	return fmt.Sprintf(`{"tables": {"orders": DATA}, "parameters": {"day": "DAY", "start": "START", "stop": "END"}, "query": %q}`, text)
}

func TestQueriesSelectTheIntervalsOfACorrectedDay(t *testing.T) {
	before := daily(1, 1, 2, 3, 4, 5, 6)
	after := with(before, daily(2, 3))
	const fromThen = "3456"
	for text, want := range map[string]string{
		`select * from orders where day = :day`:                                                              "3",
		`SELECT * FROM "Orders" AS o WHERE amount > 0 AND o."at" >= :start AND o.at < :stop ORDER BY 1`:      "3",
		`select * from orders where date(at) = :day -- or 1`:                                                 "3",
		`select * from orders where at::date = :day and (amount = 1 or amount = 2)`:                          "3",
		`select * from orders o join shops s on s.id = o.shop where o.day = :day`:                            "3",
		`select * from orders where day between :day - interval 2 day and :day`:                              "345",
		`select * from orders where day > :day - interval '2 days' and day <= :day`:                          "34",
		`select * from orders where day >= date(:day, '-1 day') and day < :day`:                              "4",
		`select * from orders where day between :day and :day + interval 1 day`:                              "23",
		`select * from orders where day = :day union select * from orders where day = :day - interval 3 day`: "36",
		`select * from orders where day <= :day`:                                                             fromThen,
		`select * from orders where day >= :day`:                                                             "3",
		// None of these proves that a run ignores earlier records.
		`select * from orders`:                                                                         fromThen,
		`select * from orders where day = :day or amount > 1`:                                          fromThen,
		`select * from orders where not day = :day`:                                                    fromThen,
		`select * from orders where day not between :day and :day`:                                     fromThen,
		`select * from orders where case when 0 and day = :day and 1 then 0 else 1 end`:                fromThen,
		`select * from orders where amount between 0 and day = :day`:                                   fromThen,
		`select * from orders where day >= :day - interval 1 month`:                                    fromThen,
		`select * from (select *, sum(amount) over (order by day) from orders) where day = :day`:       fromThen,
		`select *, (select avg(amount) from orders) from orders where day = :day`:                      fromThen,
		`select * from orders a join orders b on a.amount = b.amount where a.day = :day`:               fromThen,
		`select * from orders join orders b on orders.amount = b.amount where orders.day = :day`:       fromThen,
		`select * from orders o join shops s on s.id = o.shop where s.day = :day`:                      fromThen,
		`select * from shops s asof join orders o on s.at >= o.at where o.day = :day`:                  fromThen,
		`select * from orders o(at, day) where day = :day`:                                             fromThen,
		`select count(*) filter (where day = :day), count(*) from orders`:                              fromThen,
		`select * from orders where note = ' and day = :day and '`:                                     fromThen,
		`select * from orders where day < :day + interval 1 month`:                                     "123456",
		`select * from orders where strftime('%Y-%m-%d', at) <= date(:day, '+1 month') and amount > 0`: "123456",
	} {
		if got := outdatedDays(t, before, after, time.UTC, "sql", query(text)); got != want {
			t.Errorf("%s: the outdated days are %q, want %q", text, got, want)
		}
	}
}

func TestChangesAffectOnlyTheIntervalsThatCanReadThem(t *testing.T) {
	const command = `{"command": ["report", DATA]}`
	today, all := query(`select * from orders where day = :day`), daily(1, 1, 2, 3, 4, 5, 6)
	history := func(third string) string { return "day,amount\n2026-03-02,1\n2026-03-03," + third + "\n2026-03-04,1\n" }
	partitions := func(third string) files {
		return files{"day=2026-03-02/a.csv": "amount\n1\n", "day=2026-03-03/a.csv": "amount\n" + third + "\n"}
	}
	berlin := time.FixedZone("", 3600)
	for name, c := range map[string]struct {
		before, after files
		zone          *time.Location
		settings      string
		want          string
	}{
		"next day, query":       {all, with(all, daily(1, 7)), time.UTC, today, ""},
		"next day, command":     {all, with(all, daily(1, 7)), time.UTC, command, ""},
		"next day in the west":  {all, with(all, daily(1, 7)), time.FixedZone("", -5*3600), command, ""},
		"next day in the east":  {all, with(all, files{"7.csv": "at\n2026-03-07T00:00:00+01:00\n"}), berlin, command, ""},
		"last second":           {all, with(all, files{"6.csv": "at\n2026-03-06T23:59:59+01:00\n"}), berlin, command, "6"},
		"late day, query":       {daily(1, 1, 2, 4), daily(1, 1, 2, 3, 4), time.UTC, today, "3"},
		"late day, command":     {daily(1, 1, 2, 4), daily(1, 1, 2, 3, 4), time.UTC, command, "3456"},
		"removed day":           {daily(1, 1, 2, 3), daily(1, 1, 3), time.UTC, today, "2"},
		"file becomes folder":   {daily(1, 1), daily(1, 1, 2), time.UTC, today, "2"},
		"one file, new day":     {files{"a.csv": history("1")}, files{"b.csv": history("1") + "2026-03-05,1\n"}, time.UTC, today, "5"},
		"one file, correction":  {files{"a.csv": history("1")}, files{"a.csv": history("2")}, time.UTC, today, "3"},
		"semicolons":            {all, with(all, files{"x.csv": "day;amount\n2026-03-02;1,5\n2026-03-05;2,5\n"}), time.UTC, today, "25"},
		"partition":             {partitions("1"), partitions("2"), time.UTC, today, "3"},
		"no times":              {files{"a.csv": "id\n1\n"}, files{"a.csv": "id\n2\n"}, time.UTC, today, "123456"},
		"other date format":     {all, with(all, files{"x.csv": "day,amount\n07.03.2026,1\n"}), time.UTC, today, "123456"},
		"no table":              {with(all, files{"x.bin": "1"}), with(all, files{"x.bin": "2"}), time.UTC, command, "123456"},
		"path with the day":     {all, with(all, daily(2, 3)), time.UTC, `{"command": ["report", "DATA/DAY.csv"]}`, "3456"},
		"path of another file":  {all, with(all, daily(2, 3)), time.UTC, `{"command": ["report", "DATA/shops.csv"]}`, "3456"},
		"path of a partition":   {partitions("1"), partitions("2"), time.UTC, `{"command": ["report", "DATA/day=DAY/"]}`, "3456"},
		"path, next day":        {all, with(all, daily(1, 7)), time.UTC, `{"command": ["report", "DATA/DAY.csv"]}`, ""},
		"operator, day":         {all, with(all, daily(2, 3)), time.UTC, `{"data": "DATA/DAY.csv"}`, "3"},
		"operator, other file":  {all, with(all, daily(2, 3)), time.UTC, `{"data": "DATA/shops.csv"}`, ""},
		"operator, partition":   {partitions("1"), partitions("2"), time.UTC, `{"data": "DATA/day=DAY/"}`, "3"},
		"late due dates, query": {all, with(all, files{"x-2026-03-03.csv": "day\n2026-04-03\n"}), time.UTC, today, ""},
		"late empty day":        {all, with(all, files{"x-2026-03-03.csv": "day\n"}), time.UTC, command, "3456"},
		"old records, new name": {all, with(all, files{"2026-03-07.csv": "day\n2026-03-02\n"}), time.UTC, command, "23456"},
		"no times, new name":    {all, with(all, files{"2026-03-07.csv": "day\n02.03.2026\n"}), time.UTC, command, "123456"},
		"one file, dated names": {files{"2026-03-04.csv": history("1")}, files{"2026-03-05.csv": history("1") + "2026-03-05,1\n"}, time.UTC, command, "56"},
		"path with a variable":  {all, with(all, daily(2, 3)), time.UTC, `{"command": ["report", "DATA/$X.csv"]}`, "3456"},
		"later date as setting": {all, with(all, daily(1, 7)), time.UTC, `{"command": ["report", DATA, "2026-03-07"]}`, "123456"},
		"not read":              {all, daily(2, 3), time.UTC, `{"command": ["report"]}`, ""},
	} {
		operator := "command"
		if c.settings == today {
			operator = "sql"
		} else if strings.HasPrefix(c.settings, `{"data"`) {
			operator = "check"
		}
		if got := outdatedDays(t, c.before, c.after, c.zone, operator, c.settings); got != c.want {
			t.Errorf("%s: the outdated days are %q, want %q", name, got, c.want)
		}
	}
}

func TestDateInAPathIsATimeOfItsRecords(t *testing.T) {
	before := daily(1, 1, 2)
	for name, want := range map[string]string{
		"2026-03-03.csv": "3456", "due_20260303.csv": "3456", "2026_03_03T23.csv": "3456", "20260303120000.csv": "3456",
		"2026/03/03/a.csv": "3456", "year=2026/month=3/day=3/a.csv": "3456", "04.03.2026.csv": "456", "03-05-2026.csv": "56",
		"2026-03.csv": "123456", "2026-03-05_2026-03-09.csv": "56", "2026-03-07.csv": "", "part-20261399.csv": "", "due.csv": "",
	} {
		after := with(before, files{name: "due,amount\n2026-04-03,10\n"})
		if got := outdatedDays(t, before, after, time.UTC, "command", `{"command": [DATA]}`); got != want {
			t.Errorf("%s: the outdated days are %q, want %q", name, got, want)
		}
	}
}

func TestReasonNamesTheFiles(t *testing.T) {
	store := newStore(t)
	use := version(t, store, 1, daily(1, 1, 2, 4))
	current := map[string]*weirv1.NameUse{use.Written: version(t, store, 2, daily(2, 2, 3, 4, 5, 9))}
	run := marchRun(use, 6, time.UTC, "command", `{"command": [DATA]}`)
	const want = "orders@1 is now @2: 2026-03-01.csv was removed, 2026-03-02.csv was replaced, 2026-03-03.csv was added and 2 more files changed"
	if got, err := explain(t.Context(), &comparer{store: store}, run, current); got != want || err != nil {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
	if got, err := explain(t.Context(), &comparer{store: newStore(t)}, run, current); !strings.HasSuffix(got, "cannot be compared") || err != nil {
		t.Errorf("without the content: got %q, %v", got, err)
	}
}

func FuzzFiltersOf(f *testing.F) {
	f.Add(`select * from orders as o where date(o."at") between :a - interval 1 day and :a`)
	f.Add(`from orders as`)
	f.Fuzz(func(t *testing.T, text string) {
		if len(filtersOf(tokenize(text), "orders", map[string]json.RawMessage{"a": []byte(`"2026-03-01"`)})) == 0 {
			t.Error("the table seems not to be read")
		}
	})
}

func newStore(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}
