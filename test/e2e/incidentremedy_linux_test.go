package e2e

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/wait"
)

// remedies are what an operator does about the errors of 'weir doctor'. The pattern's group is all that they know of the incident.
var remedies = []struct {
	name    string
	pattern *regexp.Regexp
	apply   func(s *site, argument string)
}{
	{"replace", regexp.MustCompile(`run 'weir coordinator remove (\w+)', and join it again with an empty directory`), (*site).replace},
	{"restore", regexp.MustCompile(`'weir (admin restore [^']*)' keeps the archive's`), (*site).restore},
	{"free space", regexp.MustCompile(`(\w+): cannot write its Raft log .*free space on its disk`), func(s *site, id string) {
		s.check(os.RemoveAll(s.named(id).ballast()))
	}},
	{"set clock", regexp.MustCompile(`clock of coordinator (\w+): .*correct the wrong clock`), func(s *site, id string) { s.shiftClock(s.named(id), 0) }},
}

func (s *site) named(id string) *daemon {
	return s.find(func(member *weirv1.Coordinator) bool { return member.Id == id })
}

func (s *site) replace(id string) {
	d := s.named(id)
	d.stop(os.Kill)
	awaitSuccess(s.t, func() error { // The leader refuses until it has heard from a member that has just restarted.
		r := s.weir("coordinator", "remove", id)
		if r.code == 0 {
			return nil
		}
		if !strings.Contains(r.stderr, "would lose quorum") {
			s.t.Fatalf("cannot remove %s: %s", id, r.stderr)
		}
		return errors.New(r.stderr)
	})
	s.rejoin(d)
}

// restore stops all coordinators, and runs a restore command with the placeholders URL, FILE and EMPTY_DIR.
func (s *site) restore(command string) {
	s.killAll()
	first := s.coordinators[s.random.IntN(len(s.coordinators))]
	s.check(os.RemoveAll(first.dir()))
	s.mustRun(strings.Fields(strings.NewReplacer("URL", s.storage, "FILE", s.secretFile(), "EMPTY_DIR", first.dir()).Replace(command))...)
	s.start(first, "--storage", s.storage)
	s.joinOthers(first)
}

// repair follows 'weir doctor' until the cluster is healthy. The doctor must ask for the expected remedy, and for no other.
func (s *site) repair(expected string) {
	isApplied := expected == ""
	var problem string
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(time.Second) {
		s.replaceExited()
		doctor := s.weir("doctor")
		problem = doctor.stdout + doctor.stderr
		for _, remedy := range remedies {
			match := remedy.pattern.FindStringSubmatch(problem)
			if match != nil && remedy.name != expected {
				s.t.Fatalf("false alarm:\n%s", problem)
			}
			if match != nil && doctor.code != 0 && !isApplied {
				s.t.Logf("  remedy: %s %s", remedy.name, match[1])
				remedy.apply(s, match[1])
				isApplied = true
			}
		}
		if doctor.code == 0 && isApplied {
			problem = s.membershipProblem()
			if problem == "" {
				return
			}
		}
	}
	s.t.Fatalf("the cluster has not recovered; remedy %q applied: %v\n%s", expected, isApplied, problem)
}

// replaceExited follows the advice of coordinators that have exited.
func (s *site) replaceExited() {
	for _, d := range s.coordinators {
		if !wait.IsClosed(d.exited) {
			continue
		}
		if !strings.Contains(d.log()[d.logFrom:], "remove this one and re-add it with an empty data directory") {
			s.t.Fatalf("the coordinator at %s has exited without a remedy", d.address())
		}
		s.t.Log("  remedy: replace the coordinator that has exited")
		s.replace(s.memberAt(d).GetId())
	}
}

// membershipProblem returns "" if all coordinators have started, vote and have caught up.
func (s *site) membershipProblem() string {
	for _, d := range s.coordinators { // For a moment after a restart, the leader still describes the previous process.
		if !strings.Contains(d.log()[d.logFrom:], `msg="coordinator started"`) {
			return "the coordinator at " + d.address() + " has not started"
		}
	}
	members := s.members()
	for _, m := range members {
		isCurrent := m.Leader || (m.Lag != nil && m.GetLag() == 0)
		if len(members) != len(s.coordinators) || m.Suffrage != "voter" || m.Silent || m.Problem != "" || !isCurrent {
			return fmt.Sprint(members)
		}
	}
	return ""
}
