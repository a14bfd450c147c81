package agent

// rule is what one event does in one phase.
type rule func(*step)

// row has the rules of a phase, by event.
type row [eventCount]rule

// with returns the row with some of its rules replaced.
func (r row) with(others row) row {
	for ev, other := range others {
		if other != nil {
			r[ev] = other
		}
	}
	return r
}

// Three of the rules need a word. stay: nothing to do. late: the answer of an operation
// that an earlier phase began and the phase's end has called off. impossible: no such
// operation can be under way; it would be a bug, is logged and otherwise ignored.

// unasked has the rules for answers that a phase has not asked for. What users, requests and the
// leader ask for has no rule here: each phase names its own.
var unasked = row{
	onGranted: impossible, onStarted: impossible, onStartFailed: impossible, onStartRefused: impossible,
	onReady: late, onDeadline: late, onHealthOK: late, onHealthFailed: late, onDrained: late,
	onExitOK: impossible, onExitFailed: impossible, onExitUnknown: impossible,
	onIdle: impossible, onEnded: impossible, onAdopted: impossible, onAdoptedStarting: impossible,
}

// unstarted has the rules of the phases without a process.
var unstarted = unasked.with(row{onGranted: late})

// waiting has those of the phases in which an instance waits for its start.
var waiting = unstarted.with(row{
	onWake: stay, onRestart: stay, onRoll: stay, onSleep: leaveToSleep, onStop: leaveAndDiscard,
	onWantRunning: stay, onWantAsleep: leaveAndDiscard, onWantStopped: leaveStopped, onWantGone: leaveGone,
	onFenced: fenceWaiting, onUnfenced: stay, onFetch: fetchWaiting, onDataHere: stay,
})

// serving has those of the phases in which the program accepts connections.
var serving = unasked.with(row{
	onWake: answerOK, onRestart: drainToRestart, onRoll: drainToRestart, onSleep: drainToSleep, onStop: drainAndDiscard,
	onWantRunning: stay, onWantAsleep: drainAndDiscard, onWantStopped: drainStopped, onWantGone: drainGone,
	onFenced: fenceProcess, onUnfenced: stay, onFetch: fetchRunning, onDataHere: stay,
	onHealthOK: passCheck, onHealthFailed: failCheck, onIdle: fallAsleep,
	onExitOK: exitedWell, onExitFailed: exitedBadly, onExitUnknown: exitedBadly,
})

// stopping has those of the phases of a stop, and ending what a process adds to them.
var (
	stopping = unasked.with(row{
		onWake: wakeDuringStop, onRestart: restartDuringStop, onRoll: rollDuringStop, onSleep: sleepDuringStop, onStop: stopDuringStop,
		onWantRunning: runningDuringStop, onWantAsleep: asleepDuringStop, onWantStopped: stoppedDuringStop, onWantGone: goneDuringStop,
		onFenced: fenceStop, onUnfenced: stay, onFetch: stay, onDataHere: stay,
	})
	stoppingProcess = stopping.with(row{onExitOK: exitedDuringStop, onExitFailed: exitedDuringStop, onExitUnknown: exitedDuringStop})
)

// rules has a rule for every phase and event. testdata/transitions.txt shows what each
// does; a test fails on a pair that is missing here.
var rules = [phaseCount]row{
	asleep: unstarted.with(row{
		onWake: startAfresh, onRestart: startAfresh, onRoll: answerOK, onSleep: stay, onStop: discardAsleep,
		onWantRunning: startAfresh, onWantAsleep: discardAsleep, onWantStopped: stopAtRest, onWantGone: removeAtRest,
		onFenced: stay, onUnfenced: stay, onFetch: fetchAsleep, onDataHere: stay,
		onAdopted: adopt, onAdoptedStarting: adoptStarting,
	}),
	fetching: unstarted.with(row{
		onWake: wakeDuringStop, onRestart: wakeDuringStop, onRoll: rollDuringStop, onSleep: sleepFetching, onStop: stopFetching,
		onWantRunning: wantRunningFetching, onWantAsleep: wantAsleepFetching, onWantStopped: wantStoppedFetching, onWantGone: leaveGone,
		onFenced: fenceStop, onUnfenced: stay, onFetch: fetchAgain, onDataHere: fetchedData,
	}),
	fenced:  waiting.with(row{onFenced: stay, onUnfenced: unfence}),
	pending: waiting.with(row{onGranted: launch}),
	launching: unasked.with(row{
		onWake: stay, onRestart: abortToRestart, onRoll: abortToRoll, onSleep: abortToSleep, onStop: abortAndDiscard,
		onWantRunning: stay, onWantAsleep: abortAndDiscard, onWantStopped: abortStopped, onWantGone: abortGone,
		onFenced: fenceLaunch, onUnfenced: stay, onFetch: fetchLaunch, onDataHere: stay,
		onStarted: await, onStartFailed: retryStart, onStartRefused: refuseStart,
	}),
	starting: unasked.with(row{
		onWake: stay, onRestart: endToRestart, onRoll: endToRoll, onSleep: endToSleep, onStop: endAndDiscard,
		onWantRunning: stay, onWantAsleep: endAndDiscard, onWantStopped: endStopped, onWantGone: endGone,
		onFenced: fenceProcess, onUnfenced: stay, onFetch: fetchStarting, onDataHere: stay,
		onReady: openUp, onDeadline: startupTimeout,
		onExitOK: exitedWell, onExitFailed: exitedBadly, onExitUnknown: exitedBadly,
	}),
	running:     serving,
	degraded:    serving,
	unhealthy:   stoppingProcess.with(row{onDeadline: killLate}),
	draining:    stoppingProcess.with(row{onFenced: fenceDrain, onDrained: drained}),
	terminating: stoppingProcess.with(row{onDeadline: killLate}),
	aborting:    stopping.with(row{onStarted: endStarted, onStartFailed: exitedDuringStop, onStartRefused: exitedDuringStop}),
	ending:      stopping.with(row{onEnded: complete}),
	backoff:     waiting.with(row{onRestart: restartNow, onRoll: restartNow, onDeadline: retryNow}),
	stopped: unstarted.with(row{
		onWake: startUnlessHeld, onRestart: startUnlessHeld, onRoll: answerOK, onSleep: sleepUnlessHeld, onStop: stopUnlessHeld,
		onWantRunning: startAfresh, onWantAsleep: discardAsleep, onWantStopped: stopAtRest, onWantGone: removeAtRest,
		onFenced: stay, onUnfenced: stay, onFetch: fetchStopped, onDataHere: stay,
	}),
	failed: unstarted.with(row{
		onWake: startAfterDelay, onRestart: startAfresh, onRoll: startIfWanted, onSleep: sleepUnlessHeld, onStop: stopUnlessHeld,
		onWantRunning: startAfresh, onWantAsleep: discardAsleep, onWantStopped: stopAtRest, onWantGone: removeAtRest,
		onFenced: stay, onUnfenced: stay, onFetch: fetchFailed, onDataHere: stay,
	}),
	gone: unstarted.with(row{
		onWake: answerGone, onRestart: answerGone, onRoll: answerGone, onSleep: stay, onStop: stay,
		onWantRunning: startAfresh, onWantAsleep: discardAsleep, onWantStopped: restStopped, onWantGone: stay,
		onFenced: stay, onUnfenced: stay, onFetch: impossible, onDataHere: stay,
	}),
}
