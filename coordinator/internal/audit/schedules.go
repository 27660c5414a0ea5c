package audit

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ScheduleSearch finds out from the audit log whether schedules were added by a user or with the cluster secret. Before log
// format 6 a schedule stored only a name, which is a user in the first case and an arbitrary label in the second.
type ScheduleSearch struct {
	pending []*weirv1.Schedule
	byUser  map[string]bool // by schedule; absent without evidence
}

// NewScheduleSearch starts a search. Pass Visit to Log.Read.
func NewScheduleSearch(schedules []*weirv1.Schedule) *ScheduleSearch {
	return &ScheduleSearch{pending: slices.Clone(schedules), byUser: make(map[string]bool)}
}

// clockSkew is how much the clocks of two leaders may differ.
const clockSkew = time.Minute

// Visit processes one record and reports whether older ones are still needed. Records must be passed newest first.
func (s *ScheduleSearch) Visit(record *weirv1.AuditRecord) (more bool) {
	s.pending = slices.DeleteFunc(s.pending, func(schedule *weirv1.Schedule) bool {
		switch {
		case record.GetTime() != nil && record.Time.AsTime().Before(schedule.GetCreatedAt().AsTime().Add(-clockSkew)):
			return true
		case record.GetProblem() != "":
		case record.GetAction() == "PutSchedule" && record.Subject == "schedule "+schedule.Name:
			s.byUser[schedule.Name] = record.Token != ""
			return true
		case record.GetAction() == "RemovePerson" && record.Subject == "person "+schedule.User:
			s.byUser[schedule.Name] = true // Assumed until the PutSchedule record is found.
		}
		return false
	})
	return len(s.pending) > 0
}

// AddedByUser reports whether a user added the schedule. found is false if the log has no record either way.
func (s *ScheduleSearch) AddedByUser(schedule string) (byUser, found bool) {
	byUser, found = s.byUser[schedule]
	return byUser, found
}
