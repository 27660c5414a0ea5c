package traffic

import (
	"fmt"
	"math"
	"time"
)

// Range bounds the number of replicas.
type Range struct{ Min, Max uint32 }

// Demand is a deployment's load during one period, summed over all gateways.
type Demand struct {
	Period time.Duration
	// Waiting is the number of requests that gateways are holding because no process has the model yet.
	Waiting float64
	// Working is the mean number of requests at the processes. Busy is the mean number being computed: the computation
	// time of the completed requests divided by Period. It is 0 if the processes do not report that time.
	Working, Busy float64
	// Arrived counts the requests received in the period, and Answered those completed.
	Arrived, Answered uint64
}

const (
	// targetLoad is the desired utilization, which leaves headroom for noise and small bursts. Replicas are added above
	// scaleUpLoad. The gap between the two prevents flapping.
	targetLoad  = 0.65
	scaleUpLoad = 0.85
	// drainTime is the minimum time allowed for clearing the queue. Slow models get a multiple of their service time.
	drainTime = 3 * time.Second
	// Replicas are removed only if fewer would have sufficed throughout the hold time. The hold time doubles if a
	// scale-down is reversed within flapWindow, and halves after a long period without a reversal.
	minHold    = 3 * time.Second
	maxHold    = 5 * time.Minute
	flapWindow = time.Minute
	// startTime is how long new replicas may take to start. Until then, total throughput does not indicate the capacity
	// of one replica. No scale-down follows a scale-up within twice this time.
	startTime = 5 * time.Second
)

// Scaler autoscales one deployment (J7). The zero value is ready to use, and removes no replica until it has observed a
// full hold time.
//
// It needs no configuration, because it learns the service time and the throughput of a saturated replica from Demand.
// CPU utilization would show neither: a model may be waiting on something else, and other work may be using the CPU.
type Scaler struct {
	rate movingAverage // arrivals per second
	cost movingAverage // seconds of computation per request
	// throughput is the observed requests per second of one replica. It is only a lower bound unless requests were
	// queued.
	throughput      float64
	recommendations []recommendation // recent recommendations, oldest first
	holdTime        time.Duration
	// scaledDownAt is the time of the last scale-down, and beforeScaleDown is the replica count that preceded it.
	scaledDownAt    time.Time
	beforeScaleDown uint32
	// startedAt is the time of the first period, holdChangedAt is the time of the last change to holdTime, and scaledUpAt is
	// the time of the last scale-up.
	startedAt, holdChangedAt, scaledUpAt time.Time
}

type recommendation struct {
	time     time.Time
	replicas uint32
}

// movingAverage is an exponential moving average that jumps to a new value if that differs by more than noise can
// explain.
type movingAverage float64

func (m *movingAverage) update(x, noise, weight float64) {
	if math.Abs(x-float64(*m)) > 4*noise {
		weight = 1
	}
	*m += (movingAverage(x) - *m) * movingAverage(weight)
}

// Decide returns the desired number of replicas, with a reason if that differs from replicas. Call it about once per
// second.
func (s *Scaler) Decide(r Range, replicas uint32, d Demand, now time.Time) (desired uint32, reason string) {
	if s.startedAt.IsZero() {
		s.startedAt, s.holdChangedAt, s.holdTime = now, now, minHold
	}
	if d.Busy == 0 { // No computation ended in the period. Assume that each process computes one request at a time.
		d.Busy = min(d.Working, float64(replicas))
	}
	s.updateEstimates(replicas, d, now)
	load := s.load(d)
	needed := s.replicasFor(r, load)
	if d.isIdle() {
		needed = r.Min
	}
	hold := max(s.holdTime, time.Duration(10*float64(s.cost)*float64(time.Second)))
	for len(s.recommendations) > 0 && now.Sub(s.recommendations[0].time) >= hold {
		s.recommendations = s.recommendations[1:]
	}
	s.recommendations = append(s.recommendations, recommendation{now, needed})
	if s.holdTime > minHold && now.Sub(s.holdChangedAt) > 2*maxHold {
		s.holdTime, s.holdChangedAt = s.holdTime/2, now
	}
	if needed > replicas && (replicas < max(r.Min, 1) || load > scaleUpLoad*float64(replicas)) {
		if needed <= s.beforeScaleDown && now.Sub(s.scaledDownAt) < max(flapWindow, 2*s.holdTime) {
			s.holdTime = min(2*s.holdTime, maxHold)
			s.holdChangedAt = now
			s.beforeScaleDown = 0
		}
		s.scaledUpAt = now
		if replicas == 0 {
			return needed, "a request arrived"
		}
		return needed, s.describeLoad(d)
	}
	peak := needed
	for _, n := range s.recommendations {
		peak = max(peak, n.replicas)
	}
	switch {
	case replicas > r.Max:
		return r.Max, fmt.Sprintf("the maximum is %d", r.Max)
	case peak >= replicas || now.Sub(s.startedAt) < hold || now.Sub(s.scaledUpAt) < 2*startTime:
		return replicas, ""
	}
	if now.Sub(s.scaledDownAt) > flapWindow {
		s.beforeScaleDown = 0
	}
	s.beforeScaleDown = max(s.beforeScaleDown, replicas)
	s.scaledDownAt = now
	if peak == 0 {
		return 0, fmt.Sprintf("no requests for %s", hold)
	}
	return peak, fmt.Sprintf("a replica count of %d would have been enough for the last %s", peak, hold)
}

// updateEstimates updates the estimates of the arrival rate, the service time and the throughput per replica.
func (s *Scaler) updateEstimates(replicas uint32, d Demand, now time.Time) {
	seconds := max(d.Period.Seconds(), 0.001)
	arrived := float64(d.Arrived)
	// Slow requests arrive rarely, so their rate is averaged over a longer time.
	s.rate.update(arrived/seconds, math.Sqrt(max(arrived, 1))/seconds, 1/max(8, 8*float64(s.cost)/seconds))
	if d.Answered == 0 || replicas == 0 {
		return
	}
	cost := d.Busy * seconds / float64(d.Answered)
	s.cost.update(cost, max(cost, float64(s.cost))/8, 0.125)
	throughput := float64(d.Answered) / seconds / float64(replicas)
	hadToWait := d.queue() > d.Busy+float64(replicas)
	switch {
	case now.Sub(s.scaledDownAt) <= startTime: // Replicas that are shutting down served some of these requests.
	case throughput > s.throughput, hadToWait && now.Sub(s.scaledUpAt) > startTime:
		s.throughput = throughput
	}
}

// capacity returns the requests per second that one replica can serve. It is at least the rate of serving them one at a
// time.
func (s *Scaler) capacity() float64 {
	return max(s.throughput, 1/max(float64(s.cost), 1e-9))
}

// load returns the number of fully busy replicas needed to serve the arrivals and clear the queue.
func (s *Scaler) load(d Demand) float64 {
	if s.cost == 0 {
		return 0 // No request has completed yet.
	}
	drain := max(drainTime.Seconds(), 4*float64(s.cost))
	return (float64(s.rate) + d.queue()/drain) / s.capacity()
}

// replicasFor returns the number of replicas that serve load at targetLoad. It is at least one, within the bounds of r.
func (s *Scaler) replicasFor(r Range, load float64) uint32 {
	return min(max(uint32(min(math.Ceil(load/targetLoad), 1e6)), r.Min, 1), r.Max)
}

// isIdle reports whether no request arrived, completed or is pending.
func (d Demand) isIdle() bool { return d.Arrived+d.Answered == 0 && d.Waiting+d.Working == 0 }

// queue returns the number of requests waiting at gateways and processes.
func (d Demand) queue() float64 { return d.Waiting + max(d.Working-d.Busy, 0) }

func (s *Scaler) describeLoad(d Demand) string {
	return fmt.Sprintf("%.0f requests/s arriving, %.0f queued, and a replica handles %.0f requests/s", float64(s.rate), d.queue(), s.capacity())
}
