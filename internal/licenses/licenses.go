// Package licenses has the licences of tenement and of everything that is compiled into it. Whoever
// distributes the program must distribute them too.
package licenses

import _ "embed"

// FileName is the name of the file with the text, beside a program.
const FileName = "LICENSES.txt"

// Text is written by this package's test, with -update.
//
//go:embed LICENSES.txt
var Text string
