// A service with Nacos' client for Go, version 2. tests/services/nacos/program.rs describes its arguments and commands.
package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/config_client"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/naming_client"
	"github.com/nacos-group/nacos-sdk-go/v2/common/constant"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

var (
	config config_client.IConfigClient
	naming naming_client.INamingClient
	port   uint64
)

func say(before string, result any) {
	fmt.Printf("\n> %s%v\n", before, result)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	var servers []constant.ServerConfig
	for _, text := range strings.Split(os.Args[1], ",") {
		address := netip.MustParseAddrPort(text)
		servers = append(servers, *constant.NewServerConfig(address.Addr().String(), uint64(address.Port())))
	}
	settings := vo.NacosClientParam{ServerConfigs: servers, ClientConfig: constant.NewClientConfig(
		constant.WithNamespaceId(os.Args[2]),
		constant.WithUsername(os.Args[3]),
		constant.WithPassword(os.Args[4]),
		constant.WithCacheDir(os.Args[5]+"/cache"),
		constant.WithLogDir(os.Args[5]+"/log"),
		constant.WithUpdateCacheWhenEmpty(true),
	)}
	config, naming = must(clients.NewConfigClient(settings)), must(clients.NewNamingClient(settings))

	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	port = uint64(listener.Addr().(*net.TCPAddr).Port)
	go http.Serve(listener, http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) { fmt.Fprint(response, "go") }))

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if result, err := execute(append(strings.SplitN(lines.Text(), " ", 4), "", "")); err != nil {
			say("error: ", err)
		} else {
			say("", result)
		}
	}
}

func execute(words []string) (any, error) {
	group, name := words[1], words[2]
	document := vo.ConfigParam{Group: group, DataId: name, Content: words[3]}
	switch words[0] {
	case "get":
		return config.GetConfig(document)
	case "publish":
		return config.PublishConfig(document)
	case "cas":
		document.CasMd5, document.Content, _ = strings.Cut(words[3], " ")
		published, _ := config.PublishConfig(document)
		return published, nil
	case "remove":
		return config.DeleteConfig(document)
	case "watch":
		document.OnChange = func(_, _, _, content string) { say("changed ", content) }
		return true, config.ListenConfig(document)
	case "register":
		return naming.RegisterInstance(vo.RegisterInstanceParam{
			GroupName: group, ServiceName: name, Ip: "127.0.0.1", Port: port, Weight: 1, Enable: true, Healthy: true, Ephemeral: true,
		})
	case "deregister":
		return naming.DeregisterInstance(vo.DeregisterInstanceParam{
			GroupName: group, ServiceName: name, Ip: "127.0.0.1", Port: port, Ephemeral: true,
		})
	case "count":
		// An empty list is an error for this client.
		instances, _ := naming.SelectInstances(vo.SelectInstancesParam{GroupName: group, ServiceName: name, HealthyOnly: true})
		return len(instances), nil
	case "services":
		services, err := naming.GetAllServicesInfo(vo.GetAllServiceInfoParam{GroupName: group, PageNo: 1, PageSize: 100})
		return strings.Join(services.Doms, ","), err
	case "call":
		instance, err := naming.SelectOneHealthyInstance(vo.SelectOneHealthInstanceParam{GroupName: group, ServiceName: name})
		if err != nil {
			return nil, err
		}
		response, err := http.Get(fmt.Sprintf("http://%s:%d/", instance.Ip, instance.Port))
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		return string(body), err
	}
	return nil, fmt.Errorf("unknown command %s", words[0])
}
