// Package install puts ten on a machine as a service of systemd, takes it away again, and
// puts Caddy in front of it.
//
// A plan comes first: a list of steps with the text of every file, made from the options and the
// state of the machine. [Apply] carries it out, or leaves the machine as it was.
package install
