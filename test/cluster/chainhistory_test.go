package cluster_test

import (
	"crypto/rand"
	"flag"
	"fmt"
	"maps"
	random "math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
)

// history is a team's month. Each event applies in any state, or does nothing, so any of them can be left out.
type history struct {
	// isCumulative means that every run reads the whole directory, and not only its day.
	isCumulative, isScheduled bool
	// hasTeams means that a task can read only what its settings refer to.
	hasTeams         bool
	alias, optimizer string
	events           []historyEvent
}

type historyEvent struct {
	kind string
	seed uint64
}

// historyEvents holds what can happen between two nights.
var historyEvents = map[string]func(*month, *random.Rand) error{
	"late day": (*month).delay, "correction": (*month).correct, "late records": (*month).extend, "compaction": (*month).compact,
	"moved window": (*month).moveWindow, "overlap": (*month).overlap, "backfill": (*month).backfillDay, "retry": (*month).retryOld,
	"rollback": (*month).reject, "removal": (*month).removeOld, "restore": (*month).restoreBackup, "settings": (*month).changeSettings,
}

func generateHistory(seed uint64, days int) history {
	r := random.New(random.NewPCG(seed, 9))
	h := history{
		isCumulative: r.IntN(3) > 0, isScheduled: r.IntN(2) == 0, hasTeams: seed%2 == 0,
		alias: []string{"champion", "latest"}[r.IntN(2)], optimizer: []string{"sgd", "adagrad", "adam", "ftrl"}[r.IntN(4)],
	}
	kinds := slices.Sorted(maps.Keys(historyEvents))
	for range days - 2 {
		for range r.IntN(3) {
			h.events = append(h.events, historyEvent{kinds[r.IntN(len(kinds))], r.Uint64()})
		}
		h.events = append(h.events, historyEvent{kind: "night"})
	}
	return h
}

// syllabus is the reference model: the jobs of which the head must consist.
type syllabus []lesson

func (s syllabus) recordsOf(day int) (records []string) {
	for _, l := range s {
		records = append(records, l.days[day]...)
	}
	return records
}

// after returns the syllabus after a run that reads some days, and whether that run corrects any.
func (s syllabus) after(settings loop, days map[int][]string) (next syllabus, corrects bool) {
	for _, l := range s {
		next = append(next, lesson{l.loop, maps.Clone(l.days)})
	}
	today := lesson{settings, make(map[int][]string)}
	for day, records := range days {
		known := s.recordsOf(day)
		switch {
		case slices.Equal(known, records):
		case len(known) < len(records) && slices.Equal(known, records[:len(known)]):
			today.days[day] = records[len(known):]
		default:
			corrects = true
			first := slices.IndexFunc(next, func(l lesson) bool { return l.days[day] != nil })
			for _, l := range next {
				delete(l.days, day)
			}
			next[first].days[day] = records
		}
	}
	return slices.DeleteFunc(append(next, today), func(l lesson) bool { return len(l.days) == 0 }), corrects
}

// month plays a history.
type month struct {
	*adsTeam
	history
	logs logs
	// today is the last day that has ended, and oldest the first one that was backfilled.
	today, oldest int
	// present holds the records in the directory. delivered holds those of all days that were not dropped.
	present, delivered map[int][]string
	// delayed lists the days that arrive with the next one.
	delayed []int
	// before is the syllabus of the previous deployed version. It is nil unless the last run can be rolled back.
	syllabus, before syllabus
	lastCorrects     bool
	// unwanted is the command that the team does not choose if the next run asks about a rollback.
	unwanted string
	// nights holds the run of each night, and heads the version that it left.
	nights []*weirv1.Run
	heads  []uint64
}

func (m *month) write(day int, records []string, parts int) {
	m.present[day], m.delivered[day] = records, records
	m.logs.write(day, records, parts)
}

func (m *month) dataOf(day int) string {
	if m.isCumulative {
		return m.logs.dir
	}
	return m.logs.partition(day)
}

func (m *month) reschedule() {
	if m.isCumulative {
		orFatal(m.addSchedule(m.spec(neverDue+"\ninputs: {logs: {type: file}}", "${inputs.logs}"), "logs="+m.logs.dir))(m.t)
	} else {
		m.putSchedule(m.logs.dir + "/day=${run.date}")
	}
}

// finish waits for a run that reads a day, follows the advice of an expected stop, and updates the reference model.
func (m *month) finish(run *weirv1.Run, day int) error {
	run = m.end(run)
	if run.State == weirv1.RunState_RUN_STATE_FAILED && m.unwanted != "" {
		run = m.follow(run.Failure.Message, m.unwanted)
	} else if m.unwanted != "" {
		return fmt.Errorf("the run has not asked about the rollback: %s", describe(run))
	}
	if run.GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return fmt.Errorf("day %d: %s", day, describe(run))
	}
	read := maps.Clone(m.present)
	maps.DeleteFunc(read, func(other int, _ []string) bool {
		return m.delivered[other] == nil || (!m.isCumulative && other != day)
	})
	m.before, m.unwanted = m.syllabus, ""
	m.syllabus, m.lastCorrects = m.syllabus.after(m.loop, read)
	m.nights, m.heads = append(m.nights, run), append(m.heads, m.head().Version)
	return nil
}

func (m *month) arrive(day int) { m.write(day, clickLog(uint64(day+1000), recordsPerDay), 1+day&1) }

func (m *month) night() error {
	m.today++
	for _, day := range append([]int{m.today}, m.delayed...) {
		m.arrive(day)
	}
	days := []int{m.today}
	if !m.isCumulative {
		days = append(days, m.delayed...)
	}
	m.delayed = nil
	for _, day := range days {
		start := func() *weirv1.Run { return m.start(m.dataOf(day)) }
		if m.isScheduled {
			start = func() *weirv1.Run { return m.trigger(day) }
		}
		if err := m.finish(start(), day); err != nil {
			return err
		}
	}
	return nil
}

func (m *month) delay(*random.Rand) error {
	m.today++
	m.delayed = append(m.delayed, m.today)
	return nil
}

// recentDay returns one of the last three days, unless it has not arrived, or a decision is pending.
func (m *month) recentDay(r *random.Rand) (day int, ok bool) {
	day = m.today - r.IntN(3)
	return day, m.present[day] != nil && m.unwanted == ""
}

// rerun lets a chain that reads single days see a change.
func (m *month) rerun(day int) error {
	if m.isCumulative {
		return nil
	}
	return m.finish(m.start(m.dataOf(day)), day)
}

func (m *month) correct(r *random.Rand) error {
	day, ok := m.recentDay(r)
	if !ok {
		return nil
	}
	records, parts := withLateClicks(m.present[day], r.Uint64()), 1+r.IntN(3)
	if m.delivered[day] == nil { // It was dropped, and stays so.
		m.present[day] = records
		m.logs.write(day, records, parts)
		return nil
	}
	m.write(day, records, parts)
	return m.rerun(day)
}

func (m *month) extend(r *random.Rand) error {
	day, ok := m.recentDay(r)
	if !ok || m.delivered[day] == nil {
		return nil
	}
	late := clickLog(r.Uint64(), 40)
	m.logs.add(day, late, 1)
	m.present[day] = slices.Concat(m.present[day], late)
	m.delivered[day] = m.present[day]
	return m.rerun(day)
}

func (m *month) compact(r *random.Rand) error {
	for _, day := range slices.Sorted(maps.Keys(m.present)) {
		if r.IntN(2) == 0 {
			m.logs.write(day, m.present[day], 1)
		}
	}
	return nil
}

// moveWindow deletes the days that no correction will need.
func (m *month) moveWindow(*random.Rand) error {
	for _, l := range m.syllabus[:max(0, len(m.syllabus)-2)] {
		if slices.Max(slices.Collect(maps.Keys(l.days))) >= m.today-3 {
			break
		}
		for day := range l.days {
			if day < m.today-7 {
				delete(m.present, day)
				m.logs.remove(day)
			}
		}
	}
	return nil
}

// overlap submits two days at once.
func (m *month) overlap(*random.Rand) error {
	if m.isCumulative || m.unwanted != "" {
		return nil
	}
	m.today += 2
	m.arrive(m.today - 1)
	m.arrive(m.today)
	first, second := m.start(m.dataOf(m.today-1)), m.start(m.dataOf(m.today))
	if err := m.finish(first, m.today-1); err != nil {
		return err
	}
	return m.finish(second, m.today)
}

// backfillDay adds a day before the start of the chain.
func (m *month) backfillDay(*random.Rand) error {
	m.oldest--
	m.arrive(m.oldest)
	return m.finish(m.backfill(m.oldest), m.oldest)
}

func (m *month) retryOld(r *random.Rand) error {
	old := m.nights[len(m.nights)-1-r.IntN(min(len(m.nights), 4))]
	if run := m.end(m.retry(old, []string{"export", "deploy"}[r.IntN(2)])); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return fmt.Errorf("the retry of an old run: %s", describe(run))
	}
	return nil
}

// reject rolls the last version back. The team decides about its records at once, or when a run asks.
func (m *month) reject(r *random.Rand) error {
	if m.before == nil {
		return nil
	}
	drops, decidesNow := !m.lastCorrects && r.IntN(2) == 0, r.IntN(2) == 0
	var dropped []int
	for day := range m.syllabus[len(m.syllabus)-1].days {
		dropped = append(dropped, day)
		drops = drops && m.before.recordsOf(day) == nil && slices.Equal(m.present[day], m.syllabus.recordsOf(day))
	}
	choice, unwanted := weirv1.DataChoice_DATA_CHOICE_KEEP, "drop-data"
	if drops {
		choice, unwanted = weirv1.DataChoice_DATA_CHOICE_DROP, "keep-data"
	}
	switch {
	case decidesNow:
		m.rollBack(choice)
	case m.isCumulative && m.loop.alias != "latest": // The next run learns those records again.
		m.rollBack(weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED)
		m.syllabus, drops = m.before, false
	default:
		m.rollBack(weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED)
		m.unwanted = unwanted
	}
	if drops {
		m.syllabus = m.before
		for _, day := range dropped {
			delete(m.delivered, day)
		}
	}
	m.before = nil
	return nil
}

// removeOld removes a version that no correction will need, and its run.
func (m *month) removeOld(*random.Rand) error {
	const needed = 12
	if len(m.nights) <= needed {
		return nil
	}
	request := &weirv1.RemoveVersionRequest{RequestId: rand.Text(), Kind: "model", Name: m.model, Version: m.heads[0]}
	if _, err := m.api.RemoveVersion(m.t.Context(), request); err == nil { // Another version may need it.
		_, _ = m.removeRun(m.admin, m.nights[0].Id)
	}
	m.nights, m.heads = m.nights[1:], m.heads[1:]
	return nil
}

func (m *month) restoreBackup(*random.Rand) error {
	file := m.backUp()
	m.destroy()
	m.restore(file)
	m.awaitSchedulable(m.admin, 1)
	return nil
}

func (m *month) changeSettings(r *random.Rand) error {
	m.rate = 0.05 * float64(1+r.IntN(5))
	if m.split == "" || !m.isCumulative { // An added column takes its scale from all files, and the reference has only the new ones.
		m.split = []string{"", "ignore: [views],"}[r.IntN(2)]
	}
	m.train = []string{"", "table: {admit_after: 2},"}[r.IntN(2)]
	m.reschedule()
	return nil
}

// play returns what has gone wrong in a history, or nil.
func (h history) play(t *testing.T) (problem error) {
	synctest.Test(t, func(t *testing.T) {
		m := &month{adsTeam: newAdsTeam(t), history: h, logs: newLogs(t), present: make(map[int][]string), delivered: make(map[int][]string)}
		m.loop.alias, m.loop.optimizer = h.alias, h.optimizer
		if h.hasTeams {
			retraining{m.cluster, m.admin}.addTeam()
			<-time.After(10 * time.Second) // The agents reconnect.
		}
		m.arrive(1)
		m.reschedule()
		night := []historyEvent{{kind: "night"}}
		for _, event := range slices.Concat(night, h.events, night) {
			if event.kind == "night" {
				problem = m.night()
			} else {
				problem = historyEvents[event.kind](m, random.New(random.NewPCG(event.seed, 10)))
			}
			if problem != nil {
				return
			}
		}
		for day, records := range m.delivered {
			if !slices.Equal(m.syllabus.recordsOf(day), records) {
				t.Errorf("the reference model has lost records of day %d", day)
			}
		}
		problem = m.checkChain(m.syllabus)
	})
	return problem
}

var shrinksHistories = flag.Bool("shrink", false, "reduce a failed history to the events that matter, which replays it once for each")

// shrink leaves out the events without which a history still fails.
func (h history) shrink(t *testing.T, problem error) (history, error) {
	for i := len(h.events) - 1; i >= 0; i-- {
		shorter := h
		shorter.events = slices.Delete(slices.Clone(h.events), i, i+1)
		if err := shorter.play(t); err != nil {
			h, problem = shorter, err
		}
	}
	return h, problem
}

// Whatever happens in a team's month, the head of its chain is the model of an undisturbed one, and serves.
func TestGeneratedHistories(t *testing.T) {
	t.Parallel()
	first := jobgen.Seed(t)
	for i := range soak.Size(budget.Size[uint64](1, 3), 20) {
		seed := first + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := generateHistory(seed, 8+int(seed%soak.Size[uint64](4, 23)))
			if problem := h.play(t); problem != nil {
				if *shrinksHistories {
					h, problem = h.shrink(t, problem)
				}
				t.Errorf("%v\nin the history %+v", problem, h)
			}
		})
	}
}
