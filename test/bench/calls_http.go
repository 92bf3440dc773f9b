package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
)

// send sends an HTTP request whose answer must have a text some number of times.
func (c *caller) send(method, path, body, text string, want int) error {
	r, err := http.NewRequestWithContext(c.ctx, method, "http://"+c.member.address()+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	if method != http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	resp, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %.200s", method, path, resp.Status, answer)
	}
	return expect("times "+text, bytes.Count(answer, []byte(text)), want, err)
}

// fields is the body of a request to the JSON gateway. Bytes become base64.
type fields map[string]any

// post sends a request to the JSON gateway, whose answer must have some number of keys.
func (c *caller) post(path string, request fields, keys int) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.send(http.MethodPost, "/v3/"+path, string(body), `"key"`, keys)
}

func jsonReadCalls() []call {
	return []call{
		{name: "json.get", title: "JSON: gets", run: repeated(func(c *caller, i int) error {
			return c.post("kv/range", fields{"key": c.anyKey(scattered, c.requests+i)}, 1)
		})},
		{name: "json.list", title: "JSON: a list", run: func(c *caller) error {
			return c.post("kv/range", fields{"key": []byte(scattered), "range_end": prefixEnd(scattered)}, c.keys)
		}},
	}
}

func jsonWriteCalls() []call {
	put := func(prefix string, i int) fields { return fields{"key": keyNumber(prefix, i), "value": valueNumber(i)} }
	return []call{
		{name: "json.put", title: "JSON: puts", run: repeated(func(c *caller, i int) error {
			return c.post("kv/put", put("/json/", i), 0)
		})},
		{name: "json.txn", title: "JSON: transactions", run: repeated(func(c *caller, i int) error {
			const prefix = "/json-txn/"
			get := fields{"key": keyNumber(prefix, i)}
			ops := []fields{{"request_put": put(prefix, i)}, {"request_range": get}}
			return c.post("kv/txn", fields{"success": ops}, 1)
		})},
	}
}

// newEtcdWithV2 builds etcd 3.5, and returns it as a side that serves the v2 API.
func newEtcdWithV2(ctx context.Context, binDir string) (*side, error) {
	s := &side{name: "etcd", bin: filepath.Join(binDir, "etcd-3.5"), args: etcdFlags}
	err := goBuild(ctx, "../e2e/harness/etcd35", s.bin, "go.etcd.io/etcd/server/v3", pureGoSettings...)
	return s.withArgs("--enable-v2"), err
}

// v2Key returns the path of a key. Each directory below dir has 100 of them.
func v2Key(dir string, i int) string { return fmt.Sprintf("/v2/keys/%s/%d/%d", dir, i/100, i) }

// v2Value is the body of a request that sets a key.
var v2Value = "value=" + strings.Repeat("v", callValue)

// v2Requests returns a call's function that sends a request for each key of a directory.
func v2Requests(method, dir, query, body string, values int) func(*caller) error {
	return repeated(func(c *caller, i int) error {
		return c.send(method, v2Key(dir, i)+query, body, `"value"`, values)
	})
}

func fillV2(c *caller) error { return v2Requests(http.MethodPut, "filled", "", v2Value, 1)(c) }

func v2Calls() []call {
	return []call{
		{name: "v2.get", title: "v2: gets", run: v2Requests(http.MethodGet, "filled", "", "", 1)},
		{name: "v2.quorum", title: "v2: gets with a quorum",
			run: v2Requests(http.MethodGet, "filled", "?quorum=true", "", 1)},
		{name: "v2.list", title: "v2: ten recursive, sorted lists", run: func(c *caller) error {
			return c.repeat(10, func(int) error {
				return c.send(http.MethodGet, "/v2/keys/filled?recursive=true&sorted=true", "", `"value"`, c.requests)
			})
		}},
		{name: "v2.put", title: "v2: puts with a TTL",
			run: v2Requests(http.MethodPut, "new", "", v2Value+"&ttl=3600", 1)},
		{name: "v2.swap", title: "v2: updates of existing keys",
			run: v2Requests(http.MethodPut, "filled", "?prevExist=true", v2Value, 2)},
		{name: "v2.delete", title: "v2: deletions", run: v2Requests(http.MethodDelete, "filled", "", "", 1)},
	}
}
