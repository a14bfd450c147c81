// Package httpapi is the HTTP API of a node: everything under /api, /metrics and /health.
//
// [table] lists every endpoint once: method, path, access, handler. The routes, the
// OpenAPI document and the test of every route against every role are made from it.
//
// Every request passes through the same steps (serve in endpoint.go): authenticate the caller,
// check access, check the query, wait for the index if asked to, read the body, run the
// handler, answer, and write the audit log if it was a mutation. Handlers get checked input and
// return a value or an error; they don't touch the connection.
//
// Every error is a problem document (RFC 9457), those of the router and of a panic too. Every
// reply carries the index of the state that it was made from.
package httpapi
