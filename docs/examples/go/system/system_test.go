// Tests of the whole system, through its gateway. Run them with `catena dev -- go test -count=1 ./...`.
package system

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
)

func get(t *testing.T, path string) *http.Response {
	t.Helper()
	gateway := os.Getenv("GATEWAY_URL")
	if gateway == "" {
		t.Fatal("GATEWAY_URL is not set: run `catena dev -- go test -count=1 ./...`")
	}
	response, err := http.Get(gateway + path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response
}

func TestPriceComesFromTheMenu(t *testing.T) {
	body, err := io.ReadAll(get(t, "/prices/tea").Body)
	if err != nil || string(body) != `{"cents":300,"currency":"DEV"}` {
		t.Fatalf("got %s, %v", body, err)
	}
}

func TestUnknownItemIsNotFound(t *testing.T) {
	if code := get(t, "/prices/wine").StatusCode; code != http.StatusNotFound {
		t.Fatalf("got status %d", code)
	}
}

func TestStreamBeginsWithThePrice(t *testing.T) {
	lines := bufio.NewScanner(get(t, "/prices/coffee/events").Body)
	for lines.Scan() {
		if strings.Contains(lines.Text(), `"cents":350`) {
			return
		}
	}
	t.Fatalf("the stream has no price: %v", lines.Err())
}
