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

// flight is a record of the made-up data: what a model of delays would see. Its label follows from some of the others, with
// noise, so that there is something to learn.
type flight struct {
	Origin      string  `parquet:"origin,dict"`
	Destination string  `parquet:"destination,dict"`
	Hour        int32   `parquet:"hour"`
	Weekday     int32   `parquet:"weekday"`
	Distance    float32 `parquet:"distance"`
	Late        int32   `parquet:"late"`
}

// flightCategories make seven features of a flight.
var flightCategories = []string{"origin", "destination", "origin * destination", "hour", "weekday", "origin * hour", "bin(distance, 250)"}

func makeFlight(number int) flight {
	draw := func(purpose, below uint64) uint64 {
		return random.Uint64(random.Key{Stream: purpose}, uint64(number)) % below
	}
	const airports, neighbours = 200, 15
	// The smaller of two draws: some airports are busier than others. Each has some others that one can fly to.
	origin := min(draw(1, airports), draw(2, airports))
	destination := (origin + 1 + 7*min(draw(3, neighbours), draw(4, neighbours))) % airports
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
func writeFlights(folder string, records int) (csvPath, parquetPath string, err error) {
	csvPath, parquetPath = filepath.Join(folder, "flights.csv"), filepath.Join(folder, "flights.parquet")
	plain, err := os.Create(csvPath)
	if err != nil {
		return "", "", err
	}
	defer plain.Close()
	columns, err := os.Create(parquetPath)
	if err != nil {
		return "", "", err
	}
	defer columns.Close()
	text, table := bufio.NewWriter(plain), parquet.NewGenericWriter[flight](columns)
	fmt.Fprintln(text, "origin,destination,hour,weekday,distance,late") // Flush returns its error
	for i := range records {
		f := makeFlight(i)
		fmt.Fprintf(text, "%s,%s,%d,%d,%g,%d\n", f.Origin, f.Destination, f.Hour, f.Weekday, f.Distance, f.Late)
		if _, err := table.Write([]flight{f}); err != nil {
			return "", "", fmt.Errorf("write %s: %w", parquetPath, err)
		}
	}
	return csvPath, parquetPath, errors.Join(text.Flush(), table.Close(), plain.Close(), columns.Close())
}

// Data measures how fast files become batches, against encoding/csv, which only splits the same records into fields.
func Data(ctx context.Context, o Options) ([]Row, error) {
	records := o.records(200_000)
	folder, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	csvPath, parquetPath, err := writeFlights(folder, records)
	if err != nil {
		return nil, err
	}
	s := newSuite(o)
	split := rate(processor, float64(records)/1e6, func() error { return splitFields(csvPath, records) })
	for _, source := range []struct {
		name, path string
		categories []string
	}{
		{"data/csv/numbers", csvPath, nil},
		{"data/csv/categories", csvPath, flightCategories},
		{"data/parquet/numbers", parquetPath, nil},
		{"data/parquet/categories", parquetPath, flightCategories},
	} {
		if !s.wants(source.name) {
			continue
		}
		data, err := describeFlights(ctx, source.path, source.categories)
		if err != nil {
			return nil, err
		}
		err = s.run(ctx, figure{
			name: source.name, unit: "Mrecords/s", clock: "processor", against: "encoding/csv splitting the same records into fields",
			value: rate(processor, float64(records)/1e6, func() error {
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

// describeFlights returns all flights but a few as a data set: with these categories, or else with the columns of numbers.
func describeFlights(ctx context.Context, path string, categories []string) (dataloader.Dataset, error) {
	d := dataloader.Description{Edition: edition.Newest, Files: []dataloader.File{{Path: path}}, Label: "late", Holdout: 0.001, HoldOut: "last", Categories: categories}
	if categories == nil {
		d.Ignore = []string{"origin", "destination"}
	}
	data, _, err := dataloader.Describe(ctx, worker.OpenFile, d)
	return data, err
}

// splitFields is how a Go program reads a CSV file without further ado; it counts the records, to be sure.
func splitFields(path string, records int) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close() // was only read
	reader := csv.NewReader(file)
	reader.ReuseRecord = true
	for n := -1; ; n++ { // the first one is the header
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
