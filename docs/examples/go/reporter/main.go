// The worker reporter has no port. It logs a price, which it gets from the API at API_URL.
package main

import (
	"io"
	"log"
	"net/http"
	"os"
	"time"
)

func report(client *http.Client) error {
	response, err := client.Get(os.Getenv("API_URL") + "/prices/tea")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	log.Printf("tea: %s", body)
	return nil
}

func main() {
	client := &http.Client{Timeout: 30 * time.Second}
	for {
		if err := report(client); err != nil {
			log.Printf("no report: %v", err)
		}
		time.Sleep(10 * time.Second)
	}
}
