package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sync/errgroup"
)

const (
	numClickCounts = 13
	maxTestClicks  = 100_000
)

// clickCardinalities has the number of possible values of each categorical column. As in Criteo's logs, a few columns
// are identifiers that account for most keys.
var clickCardinalities = [...]float64{
	25e6, 40e3, 17e3, 7e3, 20e3, 3, 7e3, 1500, 60, 15e6, 300e3, 400e3, 10, 2e3, 12e3, 150, 4, 1e3, 14, 30e6, 4e6, 20e6, 600e3, 13e3, 100, 36,
}

// clickColumns returns the column names of a log, whose files have no header. The first is the label.
func clickColumns() []string {
	names := []string{"click"}
	for i := range numClickCounts {
		names = append(names, fmt.Sprint("I", i+1))
	}
	for i := range clickCardinalities {
		names = append(names, fmt.Sprint("C", i+1))
	}
	return names
}

// clickLogs has the paths of generated logs. nextDay is outside the directory of the days.
type clickLogs struct {
	days          []string
	nextDay, test string
}

// writeClickLogs generates the logs of a job in dir.
func writeClickLogs(ctx context.Context, dir string, job ClicksJob) (logs clickLogs, err error) {
	if err := os.Mkdir(filepath.Join(dir, "days"), 0o700); err != nil {
		return logs, err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	write := func(name string, day, records int) string {
		path := filepath.Join(dir, name)
		group.Go(func() error {
			return writeClicks(ctx, path, rand.New(rand.NewPCG(job.Seed, scramble(uint64(day)))), records)
		})
		return path
	}
	for day := range job.Days {
		logs.days = append(logs.days, write(fmt.Sprintf("days/day_%d.tsv", day), day, (job.Records+day)/job.Days))
	}
	logs.nextDay = write(fmt.Sprintf("day_%d.tsv", job.Days), job.Days, job.nextRecords())
	logs.test = write("test.tsv", job.Days+1, cmp.Or(job.TestRecords, min(job.Records/7, maxTestClicks)))
	return logs, group.Wait()
}

func writeClicks(ctx context.Context, path string, r *rand.Rand, records int) (err error) {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	text := bufio.NewWriterSize(file, 1<<20)
	var line []byte
	for range records {
		line = appendClick(line[:0], r)
		if _, err := text.Write(line); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	return text.Flush()
}

// appendClick appends one line of a log. Its label follows a factorization machine with one factor.
func appendClick(line []byte, r *rand.Rand) []byte {
	label := len(line)
	line = append(line, '0')
	logit, factorSum, factorSquares := -1.5, 0.0, 0.0
	for column := range numClickCounts + len(clickCardinalities) {
		line = append(line, '\t')
		if column%3 == 0 && r.IntN(100) < 5+column { // A third of the columns lack 5% to 41% of their values.
			continue
		}
		var key uint64
		if column < numClickCounts {
			count := longTail(r, float64(int(16)<<column)) - 1
			key = scramble(uint64(column)<<32 | uint64(bits.Len64(count)))
			line = strconv.AppendUint(line, count, 10)
		} else {
			key = scramble(uint64(column)<<32 | longTail(r, clickCardinalities[column-numClickCounts]))
			line = hex.AppendEncode(line, binary.BigEndian.AppendUint32(make([]byte, 0, 4), uint32(key)))
		}
		// The upper bits of a key are not printed. They hold its weight and its factor.
		logit += 0.3 * float64(int16(key>>32)) / math.MaxInt16
		factor := 0.2 * float64(int16(key>>48)) / math.MaxInt16
		factorSum, factorSquares = factorSum+factor, factorSquares+factor*factor
	}
	logit += (factorSum*factorSum - factorSquares) / 2
	if r.Float64()*(1+math.Exp(-logit)) < 1 {
		line[label] = '1'
	}
	return append(line, '\n')
}

// longTail returns a rank from 1 to n, with a probability that is about inversely proportional to it (Zipf's law).
func longTail(r *rand.Rand, n float64) uint64 { return uint64(math.Exp(r.Float64() * math.Log(n+1))) }

// scramble is the finalizer of SplitMix64.
func scramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
