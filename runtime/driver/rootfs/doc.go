// Package rootfs plans the root directory of a program: the system, which the program can only
// read, and the program's own directories. Drivers mount it before they start the program.
package rootfs
