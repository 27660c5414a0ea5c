package logarchive

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

func TestOpenTimelines(t *testing.T) {
	const original, restored Timeline = "a-1-x", "a-2-y" // They end at the indexes 10 and 20.
	for name, test := range map[string]struct {
		endings []ending
		// lateness is how long after the restored timeline the original was modified.
		lateness time.Duration
		want     []Timeline
	}{
		"replaced":                        {endings: []ending{{original, 10, restored}}, want: []Timeline{restored}},
		"replaced, with wrong times":      {endings: []ending{{original, 10, restored}}, lateness: retention, want: []Timeline{restored}},
		"continued":                       {endings: []ending{{original, 9, restored}}, want: []Timeline{original, restored}},
		"successor never started":         {endings: []ending{{restored, 20, "a-3-z"}}, want: []Timeline{restored}},
		"successor retired":               {endings: []ending{{original, 10, restored}, {restored, 20, byAdmin}}, want: []Timeline{original}},
		"earlier release, copied store":   {lateness: time.Minute, want: []Timeline{restored}},
		"earlier release, long continued": {lateness: retention, want: []Timeline{original, restored}},
	} {
		t.Run(name, func(t *testing.T) {
			longAgo := time.Now().Add(-3 * retention)
			first, _ := parseObject(blob.Object{Key: Stream{original, "k"}.snapshotKey(10, "s"), Modified: longAgo.Add(test.lateness)})
			second, _ := parseObject(blob.Object{Key: Stream{restored, "k"}.snapshotKey(20, "s"), Modified: longAgo})
			listing := Listing{objects: []object{first, second}, endings: test.endings}
			if got := listing.OpenTimelines("a"); !slices.Equal(got, test.want) {
				t.Errorf("got %v, want %v", got, test.want)
			}
			if pruned := listing.superseded(second.stream, time.Now()); (len(pruned) == 0) != slices.Contains(test.want, original) {
				t.Errorf("the restored cluster prunes %q", pruned)
			}
			if len(test.want) == 1 {
				if stream, err := listing.Select("k", ""); err != nil || stream.Timeline != test.want[0] {
					t.Errorf("a restore selects %v, %v", stream, err)
				}
			}
		})
	}
}

func TestRetiredTimelineWithLaterWritesIsFound(t *testing.T) {
	listing := new(Listing)
	for i, timeline := range []Timeline{"a-1-earlier", "a-2-kept", "a-3-later"} {
		o := object{stream: Stream{Timeline: timeline}, kind: kindSnapshot, last: 10}
		o.Modified = time.Unix(int64(i), 0)
		listing.objects = append(listing.objects, o)
	}
	listing.endings = []ending{{"a-1-earlier", 10, byAdmin}, {"a-3-later", 10, byAdmin}}
	if got := listing.RetiredAfter("a-2-kept"); !slices.Equal(got, []Timeline{"a-3-later"}) {
		t.Errorf("got %v", got)
	}
}
