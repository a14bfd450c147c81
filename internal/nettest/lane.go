package nettest

import "os"

// NoLane reports whether the tests are to run without the fast lane. The same variable turns it off in the
// servers that they start.
func NoLane() bool { return os.Getenv("TENEMENT_FAST_LANE") == "false" }
