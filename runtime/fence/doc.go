// Package fence ends programs that must not outlive their node's lease, also when ten is
// dead or hangs: such a node's instances are started elsewhere.
//
// A small file has the end of the lease, by the clock since boot, which goes on while the
// machine is suspended. A guard, a process of the same binary, sleeps until then and looks at
// the file again. If ten has written a later end meanwhile, it sleeps on; if not, it kills. It
// costs a look at a file every ten seconds.
//
// The file need not survive a power cut, which ends the programs too.
package fence
