// A service for docs/gateway/site.md. It needs no library of Catena: `catena register` starts and registers it.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"log"
	"net/http"
	"os"
)

func main() {
	http.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /products", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, []string{"tea", "coffee"})
	})
	http.HandleFunc("GET /me", func(w http.ResponseWriter, r *http.Request) {
		respond(w, map[string]string{"name": r.Header.Get("X-User-Id"), "scopes": r.Header.Get("X-User-Scopes")})
	})
	if os.Getenv("CATENA_TLS_CERT") == "" {
		log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
	}
	// The headers can be trusted because only holders of the cluster's certificates can connect.
	ca, err := os.ReadFile(os.Getenv("CATENA_SERVICES_CA"))
	if err != nil {
		log.Fatal(err)
	}
	config := &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	config.ClientCAs.AppendCertsFromPEM(ca)
	server := &http.Server{Addr: ":" + os.Getenv("PORT"), TLSConfig: config}
	log.Fatal(server.ListenAndServeTLS(os.Getenv("CATENA_TLS_CERT"), os.Getenv("CATENA_TLS_KEY")))
}

func respond(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(value); err != nil {
		log.Print(err)
	}
}
