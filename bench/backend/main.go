// Command backend is the program behind the proxies of the benchmark. It costs little, so that the
// proxy is what keeps the machine busy. It understands only what the benchmark sends.
//
//	GET /       an empty answer
//	GET /N      N bytes
//	POST /N     the same, if the body is "a=1"
package main

import (
	"bufio"
	"bytes"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"sync"
)

func main() {
	ln, err := net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT"))
	if err != nil {
		log.Fatal(err)
	}
	for {
		conn, err := ln.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go serve(conn)
	}
}

// serve closes the connection at the first request that it does not understand.
func serve(conn net.Conn) {
	defer conn.Close() //nolint:errcheck // nobody could be told
	r := bufio.NewReader(conn)
	for {
		size, ok := readRequest(r)
		if !ok {
			return
		}
		if _, err := conn.Write(answer(size)); err != nil {
			return
		}
	}
}

// readRequest returns the size that the next request asks for.
func readRequest(r *bufio.Reader) (size int, ok bool) {
	const body, largest = "a=1", 1 << 24
	line, err := r.ReadSlice('\n')
	method, path, _ := bytes.Cut(line, []byte(" /"))
	path, _, _ = bytes.Cut(path, []byte(" "))
	post := string(method) == "POST"
	if len(path) > 0 && err == nil {
		size, err = strconv.Atoi(string(path))
	}
	for err == nil && string(line) != "\r\n" {
		line, err = r.ReadSlice('\n')
	}
	if post && err == nil {
		if got, _ := r.Peek(len(body)); string(got) != body {
			return 0, false
		}
		_, err = r.Discard(len(body))
	}
	return size, err == nil && size >= 0 && size <= largest
}

// answers holds whole answers by the size of their body.
var answers sync.Map

func answer(size int) []byte {
	a, ok := answers.Load(size)
	if !ok {
		head := fmt.Sprintf("HTTP/1.1 200 OK\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\n\r\n", size)
		a, _ = answers.LoadOrStore(size, append([]byte(head), bytes.Repeat([]byte("x"), size)...))
	}
	return a.([]byte)
}
