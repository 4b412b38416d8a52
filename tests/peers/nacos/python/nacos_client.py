"""A service with Nacos' client for Python, version 3. tests/services/nacos/program.rs describes its arguments and commands."""

import asyncio
import http.client
import http.server
import sys
import threading

from v2.nacos import (
    ClientConfigBuilder,
    ConfigParam,
    DeregisterInstanceParam,
    ListInstanceParam,
    ListServiceParam,
    NacosConfigService,
    NacosNamingService,
    RegisterInstanceParam,
)

ADDRESSES, NAMESPACE, USER, PASSWORD, DIRECTORY = sys.argv[1:]


def say(before, result):
    text = str(result).lower() if isinstance(result, bool) else result
    print(f"\n> {before}{text}", flush=True)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"python")

    def log_message(self, *_):
        pass


async def changed(_tenant, _group, _data_id, content):
    say("changed ", content)


async def execute(config, naming, port, command, group, name="", content=""):
    document = ConfigParam(group=group, data_id=name, content=content)
    service = {"group_name": group, "service_name": name}
    match command:
        case "get":
            return await config.get_config(document)
        case "publish":
            return await config.publish_config(document)
        case "remove":
            return await config.remove_config(document)
        case "watch":
            await config.add_listener(name, group, changed)
            return True
        case "register":
            return await naming.register_instance(RegisterInstanceParam(ip="127.0.0.1", port=port, **service))
        case "deregister":
            return await naming.deregister_instance(DeregisterInstanceParam(ip="127.0.0.1", port=port, **service))
        case "count":
            return len(await naming.list_instances(ListInstanceParam(healthy_only=True, **service)))
        case "services":
            return ",".join((await naming.list_services(ListServiceParam(namespace_id=NAMESPACE, group_name=group))).services)
        case "call":
            instance = (await naming.list_instances(ListInstanceParam(healthy_only=True, **service)))[0]
            connection = http.client.HTTPConnection(instance.ip, instance.port)
            connection.request("GET", "/")
            return connection.getresponse().read().decode()
    raise ValueError(command)


async def main():
    settings = ClientConfigBuilder().server_address(ADDRESSES).namespace_id(NAMESPACE).username(USER).password(PASSWORD)
    settings = settings.cache_dir(DIRECTORY).log_dir(DIRECTORY).build()
    config = await NacosConfigService.create_config_service(settings)
    naming = await NacosNamingService.create_naming_service(settings)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    while line := (await asyncio.to_thread(sys.stdin.readline)).strip():
        try:
            say("", await execute(config, naming, server.server_port, *line.split(" ", 3)))
        except Exception as error:  # noqa: BLE001 (the test reads each failure)
            say("error: ", repr(error))


asyncio.run(main())
