"""Uses configuration and naming with Nacos' own SDK: `nacos_config.py ADDRESS NAMESPACE DIRECTORY`.

tests/services/registry/config/nacos.rs describes the commands that it reads. Lines of the output without `> ` come from the SDK.
"""

import json
import sys
import types

import nacos

# The SDK would start a process only to share a list between its threads, and that process would outlive a killed client.
nacos.client.Manager = lambda: types.SimpleNamespace(list=list)


def say(answer, before=""):
    # In a single write that starts with a line break, because threads of the SDK print at the same time.
    sys.stdout.write(f"\n> {before}{json.dumps(answer, ensure_ascii=False)}\n")
    sys.stdout.flush()


address, namespace, directory = sys.argv[1:]
client = nacos.NacosClient(address, namespace=namespace, logDir=directory, log_level="ERROR")
client.set_options(
    no_snapshot=True,
    snapshot_base=directory + "/snapshot",
    failover_base=directory + "/failover",
    pulling_timeout=20,
)


def on_change(params):
    say(params["content"], "changed ")


for line in sys.stdin:
    verb, group, doc, *content = line.rstrip("\n").split(" ", 3)
    if verb == "get":
        say(client.get_config(doc, group))
    elif verb == "publish":
        say(client.publish_config(doc, group, content[0]))
    elif verb == "remove":
        say(client.remove_config(doc, group))
    elif verb == "watch":
        client.add_config_watcher(doc, group, on_change)
        say("watching")
    elif verb == "register":
        say(client.add_naming_instance(doc, "127.0.0.1", content[0], metadata={"version": "2"}, group_name=group, heartbeat_interval=1))
    elif verb == "deregister":
        say(client.remove_naming_instance(doc, "127.0.0.1", content[0], group_name=group))
    elif verb == "count":
        say(len(client.list_naming_instance(doc, group_name=group, healthy_only=True)["hosts"]))
