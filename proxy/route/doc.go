// Package route decides which instance a request belongs to.
//
// A [Router] holds every service and instance in immutable tries behind atomic pointers. A request finds
// its instance without a lock and without allocating. A change copies a few small nodes, whatever the number
// of instances.
//
// Each instance has a gate, one atomic word with its state and its number of open requests. So a request can't
// be accepted while its instance is being put to sleep.
package route
