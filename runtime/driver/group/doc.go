// Package group runs programs that are real processes, each the leader of a process
// group of its own: it starts them through package launch, watches them, signals and
// ends whole groups, and finds them again after ten itself was restarted.
//
// The drivers process, namespace and sandbox have it in common. A pidfd names a process, and
// across restarts of ten boot id, pid and start time do. A bare pid is never signalled: another
// process may have it by now.
package group
