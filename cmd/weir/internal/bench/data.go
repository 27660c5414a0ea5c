package bench

import (
	"bufio"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/worker"
)

// flight is a synthetic record for a flight delay model. Its label is a noisy function of other fields, so that there
// is something to learn.
type flight struct {
	Origin      string  `parquet:"origin,dict"`
	Destination string  `parquet:"destination,dict"`
	Hour        int32   `parquet:"hour"`
	Weekday     int32   `parquet:"weekday"`
	Distance    float32 `parquet:"distance"`
	Late        int32   `parquet:"late"`
}

// flightCategories derives seven categorical features from a flight.
var flightCategories = []string{"origin", "destination", "origin * destination", "hour", "weekday", "origin * hour", "bin(distance, 250)"}

func makeFlight(index int) flight {
	draw := func(purpose, n uint64) uint64 {
		return random.Uint64(random.Key{Stream: purpose}, uint64(index)) % n
	}
	const airports, neighbors = 200, 15
	// Taking the smaller of two draws makes some airports busier than others. Each airport serves a limited set of
	// destinations.
	origin := min(draw(1, airports), draw(2, airports))
	destination := (origin + 1 + 7*min(draw(3, neighbors), draw(4, neighbors))) % airports
	hour := 5 + draw(5, 19)
	f := flight{
		Origin: fmt.Sprintf("A%03d", origin), Destination: fmt.Sprintf("A%03d", destination),
		Hour: int32(hour), Weekday: int32(draw(6, 7)), Distance: float32(100 + (origin*31+destination*17)%2500),
	}
	if draw(7, 100) < hour+origin%20 {
		f.Late = 1
	}
	return f
}

// writeFlights writes the same records as CSV and as Parquet.
func writeFlights(dir string, records int) (csvPath, parquetPath string, err error) {
	csvPath = filepath.Join(dir, "flights.csv")
	parquetPath = filepath.Join(dir, "flights.parquet")
	csvFile, err := os.Create(csvPath)
	if err != nil {
		return "", "", err
	}
	defer csvFile.Close()
	columns, err := os.Create(parquetPath)
	if err != nil {
		return "", "", err
	}
	defer columns.Close()
	text := bufio.NewWriter(csvFile)
	table := parquet.NewGenericWriter[flight](columns)
	fmt.Fprintln(text, "origin,destination,hour,weekday,distance,late") // Flush reports any error
	for i := range records {
		f := makeFlight(i)
		fmt.Fprintf(text, "%s,%s,%d,%d,%g,%d\n", f.Origin, f.Destination, f.Hour, f.Weekday, f.Distance, f.Late)
		if _, err := table.Write([]flight{f}); err != nil {
			return "", "", fmt.Errorf("write %s: %w", parquetPath, err)
		}
	}
	return csvPath, parquetPath, errors.Join(text.Flush(), table.Close(), csvFile.Close(), columns.Close())
}

// Data measures how fast files are converted to batches. The reference is encoding/csv, which only splits the same
// records into fields.
func Data(ctx context.Context, o Options) ([]Row, error) {
	records := o.records(200_000)
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	csvPath, parquetPath, err := writeFlights(dir, records)
	if err != nil {
		return nil, err
	}
	s := newSuite(o)
	split := rate(cpuTime, float64(records)/1e6, func() error { return splitFields(csvPath, records) })
	for _, source := range []struct {
		name, path string
		categories []string
	}{
		{"data/csv/numbers", csvPath, nil},
		{"data/csv/categories", csvPath, flightCategories},
		{"data/parquet/numbers", parquetPath, nil},
		{"data/parquet/categories", parquetPath, flightCategories},
	} {
		if !s.isSelected(source.name) {
			continue
		}
		data, err := describeFlights(ctx, source.path, source.categories)
		if err != nil {
			return nil, err
		}
		err = s.run(ctx, benchmark{
			name: source.name, unit: "Mrecords/s", clock: "processor", referenceName: "encoding/csv splitting the same records into fields",
			value: rate(cpuTime, float64(records)/1e6, func() error {
				_, err := dataloader.Open(ctx, worker.OpenFile, data)
				return err
			}),
			reference: split,
		})
		if err != nil {
			return nil, err
		}
	}
	return s.rows, nil
}

// describeFlights returns a dataset of almost all flights. It uses the given categories, or the numeric columns if
// categories is nil.
func describeFlights(ctx context.Context, path string, categories []string) (dataloader.Dataset, error) {
	d := dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{{Path: path}}, Label: "late", Holdout: 0.001, HoldOut: "last", Categories: categories,
	}
	if categories == nil {
		d.Ignore = []string{"origin", "destination"}
	}
	data, _, err := dataloader.Describe(ctx, worker.OpenFile, d)
	return data, err
}

// splitFields reads a CSV file with encoding/csv and verifies the record count.
func splitFields(path string, records int) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close() // read-only
	reader := csv.NewReader(file)
	reader.ReuseRecord = true
	for n := -1; ; n++ { // the first record is the header
		_, err := reader.Read()
		if errors.Is(err, io.EOF) {
			if n != records {
				return errors.New("read " + strconv.Itoa(n) + " records")
			}
			return nil
		}
		if err != nil {
			return err
		}
	}
}
