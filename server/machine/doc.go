// Package machine finds out what a machine can do for services: isolation, limits, quotas.
package machine
