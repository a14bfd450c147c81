// Package sqlledger is a SQLite database for tests, which shows whether it mixes two moments. Each
// entry changes pages all over the file, and depends on all entries before it.
package sqlledger

import (
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"

	_ "modernc.org/sqlite" // the driver
)

// Head names a ledger's whole history.
type Head struct {
	Entries int
	Sum     string
}

func (h Head) after(remainder int) Head {
	return Head{h.Entries + 1, fmt.Sprintf("%.12x", sha256.Sum256(fmt.Append(nil, h, remainder)))}
}

// Ledger is an open database. It takes one call at a time.
type Ledger struct{ *sql.DB }

// An entry adds 1 to every account whose number has the same remainder by stride.
const schema = `
	BEGIN;
	CREATE TABLE IF NOT EXISTS entries (n INTEGER PRIMARY KEY, remainder, sum);
	CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance, padding);
	WITH RECURSIVE ids(id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids WHERE id < 599)
		INSERT INTO accounts SELECT id, 0, randomblob(3000) FROM ids WHERE NOT EXISTS (SELECT 1 FROM accounts);
	COMMIT`

const stride = 30

// Open opens or creates the ledger in a directory. The journal is "wal" or "delete". The cache is so small
// that a transaction writes before it commits.
func Open(dir, journal string) (Ledger, error) {
	db, err := sql.Open("sqlite", filepath.Join(dir, "ledger.db")+"?_pragma=journal_mode("+journal+
		")&_pragma=synchronous(off)&_pragma=cache_size(5)&_pragma=wal_autocheckpoint(100)")
	if err != nil {
		return Ledger{}, err
	}
	db.SetMaxOpenConns(1)
	if _, err := db.Exec(schema); err != nil {
		return Ledger{}, errors.Join(err, db.Close())
	}
	return Ledger{db}, nil
}

// Add commits an entry.
func (l Ledger) Add() (h Head, _ error) {
	tx, err := l.Begin()
	if err != nil {
		return h, err
	}
	defer tx.Rollback() //nolint:errcheck // usually it is committed
	if err := tx.QueryRow("SELECT coalesce(max(n), 0), coalesce(sum, '') FROM entries").Scan(&h.Entries, &h.Sum); err != nil {
		return h, err
	}
	remainder := rand.IntN(stride) //nolint:gosec // no secret
	h = h.after(remainder)
	if _, err := tx.Exec("UPDATE accounts SET balance = balance + 1, padding = randomblob(3000) WHERE id % ? = ?", stride, remainder); err != nil {
		return h, err
	}
	if _, err := tx.Exec("INSERT INTO entries VALUES (?, ?, ?)", h.Entries, remainder, h.Sum); err != nil {
		return h, err
	}
	return h, tx.Commit()
}

// Check returns every head that the ledger has had, the empty one first. It fails unless the ledger is whole.
func (l Ledger) Check() ([]Head, error) {
	var integrity string
	var wrong int
	err := errors.Join(l.QueryRow("PRAGMA integrity_check").Scan(&integrity), l.QueryRow(`
		SELECT count(*) FROM accounts LEFT JOIN (SELECT remainder, count(*) AS n FROM entries GROUP BY remainder)
		ON id % ? = remainder WHERE balance != coalesce(n, 0)`, stride).Scan(&wrong))
	if err != nil || integrity != "ok" || wrong > 0 {
		return nil, errors.Join(err, fmt.Errorf("the integrity is %q, and %d balances are wrong", integrity, wrong))
	}
	rows, err := l.Query("SELECT n, sum, remainder FROM entries ORDER BY n")
	if err != nil {
		return nil, err
	}
	defer rows.Close() //nolint:errcheck // only read
	heads := []Head{{}}
	for rows.Next() {
		var h Head
		var remainder int
		if err := rows.Scan(&h.Entries, &h.Sum, &remainder); err != nil || h != heads[len(heads)-1].after(remainder) {
			return nil, errors.Join(err, fmt.Errorf("entry %d does not follow the one before", h.Entries))
		}
		heads = append(heads, h)
	}
	return heads, rows.Err()
}
