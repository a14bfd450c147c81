// Package server is the process: it holds the listeners and the lock on the data directory, opens a
// node behind them, and replaces itself by a successor without a failed request.
package server
