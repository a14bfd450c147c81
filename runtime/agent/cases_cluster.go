package agent

import "github.com/tenement-fleet/tenement/api"

// The cases that only a cluster of several nodes has.

// The fence: this node is cut off from the cluster, which may take the instance for lost and start it
// elsewhere. So the program has to end soon, without draining.

// refuseFenced takes the place of all that would start something.
func refuseFenced(s *step) { s.answer(api.CodeUnavailable) }

func fenceWaiting(s *step) { s.queue() }

func fenceLaunch(s *step) {
	s.Reason = reasonFenced
	s.Restarts++
	abort(s, toStart, api.CodeUnavailable)
}

func fenceProcess(s *step) {
	s.Restarts++
	s.answer(api.CodeUnavailable)
	endFenced(s)
}

func endFenced(s *step) {
	s.Reason = reasonFenced
	s.terminate(toStart)
}

// fenceStop bounds the stop under way. It answers those who wait, because the stop may yet lead to a
// start.
func fenceStop(s *step) {
	s.answer(api.CodeUnavailable)
	if by := s.now.Add(s.Service.StopTimeout.Std()); s.Deadline.After(by) {
		s.Deadline = by
	}
}

func fenceDrain(s *step) {
	fenceStop(s)
	drained(s)
}

func unfence(s *step) { s.queue() }

// The data: an instance is started, and may sleep, only where they are.

func fetchAsleep(s *step)  { s.fetch(toAsleep) }
func fetchStopped(s *step) { s.fetch(toStopped) }
func fetchWaiting(s *step) { s.fetch(toStart) }
func fetchAgain(s *step)   { s.fetch(s.Next) }

func fetchFailed(s *step) {
	if s.Want == api.DesiredStopped {
		s.fetch(toStopped)
	} else {
		s.fetch(toAsleep)
	}
}

// fetchLaunch, fetchStarting and fetchRunning: the program works on old data; another node has newer
// ones.
func fetchLaunch(s *step)   { abort(s, toStart, "") }
func fetchStarting(s *step) { s.terminate(toStart) }
func fetchRunning(s *step)  { s.drain(toStart) }

func fetchedData(s *step) {
	if s.Purge {
		s.end(s.Next)
	} else {
		complete(s)
	}
}

func sleepFetching(s *step) {
	if s.Next == toStart {
		s.answer(api.CodeUnavailable)
		s.Next = toAsleep
	}
}

func stopFetching(s *step) {
	s.discard()
	sleepFetching(s)
}

func wantRunningFetching(s *step) {
	s.Recent, s.Next = nil, toStart
}

func wantAsleepFetching(s *step) {
	s.discard()
	s.answer(api.CodeUnavailable)
	s.Next = toAsleep
}

func wantStoppedFetching(s *step) {
	s.answer(api.CodeUnavailable)
	s.aim(toStopped)
}
