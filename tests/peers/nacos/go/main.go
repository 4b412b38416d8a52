// Uses configuration and naming with Nacos' client for Go: `nacos-go ADDRESS NAMESPACE DIRECTORY`.
//
// tests/services/registry/config/nacos_clients.rs describes the commands that it reads. The client has no functions for conditional and beta
// publications, so its server connection sends them.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/nacos-group/nacos-sdk-go/clients"
	"github.com/nacos-group/nacos-sdk-go/common/constant"
	"github.com/nacos-group/nacos-sdk-go/common/http_agent"
	"github.com/nacos-group/nacos-sdk-go/common/nacos_server"
	"github.com/nacos-group/nacos-sdk-go/vo"
)

func say(before string, result any) {
	text, err := json.Marshal(result)
	check(err)
	fmt.Printf("\n> %s%s\n", before, text)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// orNil returns nil for an empty text, which the client returns if there is no document.
func orNil(content string) any {
	if content == "" {
		return nil
	}
	return content
}

func parsePort(text string) uint64 {
	port, err := strconv.ParseUint(text, 10, 64)
	check(err)
	return port
}

func main() {
	host, text, err := net.SplitHostPort(os.Args[1])
	check(err)
	namespace, directory := os.Args[2], os.Args[3]
	servers := []constant.ServerConfig{*constant.NewServerConfig(host, parsePort(text))}
	config := *constant.NewClientConfig(
		constant.WithNamespaceId(namespace),
		constant.WithCacheDir(directory+"/cache"),
		constant.WithLogDir(directory+"/log"),
		constant.WithLogLevel("error"),
		constant.WithNotLoadCacheAtStart(true),
	)
	client, err := clients.NewConfigClient(vo.NacosClientParam{ClientConfig: &config, ServerConfigs: servers})
	check(err)
	server, err := nacos_server.NewNacosServer(servers, config, &http_agent.HttpAgent{}, config.TimeoutMs, "")
	check(err)
	naming, err := clients.NewNamingClient(vo.NacosClientParam{ClientConfig: &config, ServerConfigs: servers})
	check(err)

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		words := strings.SplitN(lines.Text(), " ", 4)
		param := vo.ConfigParam{Group: words[1], DataId: words[2]}
		switch words[0] {
		case "get":
			content, err := client.GetConfig(param)
			check(err)
			say("", orNil(content))
		case "publish":
			param.Content = words[3]
			published, _ := client.PublishConfig(param)
			say("", published)
		case "casMd5", "betaIps":
			value, content, _ := strings.Cut(words[3], " ")
			params := map[string]string{"dataId": param.DataId, "group": param.Group, "content": content}
			if namespace != "" {
				params["tenant"] = namespace
			}
			headers := map[string]string{words[0]: value}
			result, err := server.ReqConfigApi(constant.CONFIG_PATH, params, headers, "POST", config.TimeoutMs)
			say("", err == nil && result == "true")
		case "remove":
			removed, _ := client.DeleteConfig(param)
			say("", removed)
		case "watch":
			param.OnChange = func(_, _, _, content string) { say("changed ", orNil(content)) }
			check(client.ListenConfig(param))
			say("", "watching")
		case "register":
			registered, err := naming.RegisterInstance(vo.RegisterInstanceParam{
				GroupName: words[1], ServiceName: words[2], Ip: "127.0.0.1", Port: parsePort(words[3]),
				Weight: 1, Enable: true, Healthy: true, Ephemeral: true, Metadata: map[string]string{"version": "2"},
			})
			check(err)
			say("", registered)
		case "deregister":
			deregistered, err := naming.DeregisterInstance(vo.DeregisterInstanceParam{
				GroupName: words[1], ServiceName: words[2], Ip: "127.0.0.1", Port: parsePort(words[3]), Ephemeral: true,
			})
			check(err)
			say("", deregistered)
		case "count":
			// An empty list is an error for this client.
			instances, _ := naming.SelectInstances(vo.SelectInstancesParam{GroupName: words[1], ServiceName: words[2], HealthyOnly: true})
			say("", len(instances))
		}
	}
}
