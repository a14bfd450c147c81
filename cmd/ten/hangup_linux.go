package main

import (
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

// onHangup calls end when the user closes the terminal that ten was started at: that ends ten, as
// Ctrl-C does. Without a terminal SIGHUP ends nothing: many services read their configuration for it,
// and ten only logs what to do instead. Under nohup SIGHUP is ignored. Stop ends the handling.
func onHangup(log *slog.Logger, end func()) (stop func()) {
	if signal.Ignored(syscall.SIGHUP) {
		return func() {}
	}
	tty, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NOCTTY, 0)
	atTerminal := err == nil
	_ = tty.Close() // an error if there is none
	hup, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(hup, syscall.SIGHUP)
	go func() {
		defer close(done)
		for range hup {
			if atTerminal {
				end()
				return
			}
			log.Warn("SIGHUP changes nothing: 'ten reload' reads the configuration again")
		}
	}()
	return func() {
		signal.Stop(hup)
		close(hup)
		<-done
	}
}
