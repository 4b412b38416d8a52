// The first service of the chain, with OpenTelemetry's SDK and its instrumentation of net/http.
//
// Usage: shop PORT FAULT_FILE URL...
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/trace"
)

var client = http.Client{Transport: otelhttp.NewTransport(http.DefaultTransport), Timeout: 3 * time.Second}

func main() {
	exporter, err := otlptracehttp.New(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithBatcher(exporter)))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	http.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /shop", func(w http.ResponseWriter, r *http.Request) {
		if err := serve(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], otelhttp.NewHandler(http.DefaultServeMux, "shop")))
}

func serve(ctx context.Context) error {
	fault, err := os.ReadFile(os.Args[2])
	if err != nil {
		return err
	}
	var failing, seconds float64
	if _, err := fmt.Sscan(string(fault), &failing, &seconds); err != nil {
		return err
	}
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	if rand.Float64() < failing {
		return fmt.Errorf("injected fault")
	}
	urls := os.Args[3:]
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, urls[rand.IntN(len(urls))], nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("stock has answered %s", response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}
