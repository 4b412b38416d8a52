"""Usage: cases.py CATENA DIRECTORY CASE"""

import json
import os
import sys
from pathlib import Path

import node
from node import eventually, shell

ROOT = Path(__file__).resolve().parents[4]
CHART = ROOT / "cluster/chart"


def wait_for_members(name, count):
    eventually(f"catena etcdctl member list >members; test $(grep -c :2379 members) = {count} -a $(wc -l <members) = {count}")
    eventually(f"kubectl get statefulset {name} -o jsonpath='{{.status.replicas}} {{.status.readyReplicas}}' | grep -x '{count} {count}'")
    eventually("catena etcdctl get kept | grep yes")


def delete_pods(selection):
    """Waits by id: kubectl can wait for ever if a new pod takes the name of a deleted one (Kubernetes issue 135562)."""
    list_ids = "kubectl get pod --no-headers -o custom-columns=ID:.metadata.uid"
    old_ids = "|".join(shell(f"{list_ids} {selection}").split())
    shell(f"kubectl delete --wait=false pod {selection}")
    eventually(f"! {list_ids} | grep -E '{old_ids}'")


def lose_volumes(name, ordinals):
    pods = [f"{name}-{ordinal}" for ordinal in ordinals]
    shell(f"kubectl delete --wait=false pvc {' '.join('data-' + pod for pod in pods)}")
    delete_pods(" ".join(pods))


def heal_and_scale(name, counts):
    eventually("catena etcdctl put kept yes")
    wait_for_members(name, 3)
    lose_volumes(name, [0])
    eventually(f"grep 'has replaced itself' {name}-0.log")
    wait_for_members(name, 3)
    for count in counts:
        shell(f"kubectl scale statefulset {name} --replicas={count}")
        wait_for_members(name, count)


def restore(name, backup, count=3):
    shell(f"kubectl annotate --overwrite configmap {name} catena/restore={backup}")
    delete_pods(f"-l app.kubernetes.io/name={name}")
    wait_for_members(name, count)
    assert "catena/restore" not in shell(f"kubectl get configmap {name} -o yaml")
    return json.loads(eventually("catena etcdctl get kept -w json"))["header"]["revision"]


def chart_heals_scales_and_restores():
    bucket = f"s3://key:se/cret@backups/store?endpoint=http://{node.NODE}:8333"
    values = "--set image=catena:1,backups.enabled=true --set 'backups.schedule=0 0 30 2 *'"
    shell(f"""helm lint --strict {CHART} {values} --set metrics.podMonitor=true
        if helm template {CHART} {values} --set replicaCount=5; then exit 1; fi
        {ROOT}/tests/operations/system/cluster/start-s3 {node.NODE} s3; age-keygen -o identity
        kubectl create secret generic store-backups --from-literal='backup-bucket={bucket}' --from-file=identity \
            --from-literal=backup-encrypt-to=$(age-keygen -y identity)
        helm install store {CHART} {values}
        kubectl get secret store-tls -o jsonpath='{{.data.ca\\.crt}}' | base64 -d >ca.crt""")
    password = shell("kubectl get secret store-root -o jsonpath='{.data.password}' | base64 -d")
    os.environ.update(ETCDCTL_ENDPOINTS="https://store-client.default.svc:2379", ETCDCTL_CACERT="ca.crt", CATENA_CTL_BUCKET=bucket)
    eventually("(catena etcdctl get kept 2>&1 || true) | grep 'user name is empty'")
    os.environ.update(ETCDCTL_USER=f"root:{password}")
    shell(f"helm upgrade store {CHART} {values}")
    shell("kubectl delete configmap store")
    eventually("kubectl get configmap store -o yaml | grep catena/founded")
    heal_and_scale("store", [5, 3])
    eventually("curl -s http://store-1.store.default.svc:2381/metrics | grep 'etcd_server_has_leader 1'")

    shell("kubectl create job now --from=cronjob/store-backup")
    backup = eventually(r"catena backup ls | grep -o '^bucket:.*\.age'").split()[0]
    shell(f"{ROOT}/tests/operations/system/cluster/curl-s3 {node.NODE}:8333/backups/store/{backup[7:]} | age -d -i identity | tar tz | grep store.db")
    shell("kubectl scale statefulset store --replicas=0; kubectl delete pvc --all")
    shell(f"helm upgrade store {CHART} {values} --force-replace --server-side=false")
    eventually("test $(grep -l 'to begin with an empty store' store-?.log | wc -l) -ge 3")
    shell("if catena etcdctl put empty store; then exit 1; fi")
    assert eventually("curl -s -o /dev/null -w '%{http_code} ' 'http://store-0.store.default.svc:2381/{livez,readyz}'") == "200 503 "
    first = restore("store", backup)
    eventually("catena etcdctl del kept")
    assert restore("store", backup) > first + 1


def manifests_share_the_design_of_the_chart():
    shell(f"""catena cluster kubernetes --image catena:1 --namespace default
        helm template catena-store {CHART} --set image=catena:1,tls.enabled=false,auth.enabled=false >chart.yaml""")
    assert design("chart.yaml") == design("catena-kubernetes/2-store.yaml")
    shell("kubectl apply -f catena-kubernetes/2-store.yaml")
    endpoint = "http://catena-store-0.catena-store.default.svc:2379"
    os.environ.update(ETCDCTL_ENDPOINTS=endpoint, CATENA_ENDPOINTS=endpoint)
    # The last step reuses the volumes of members that have left.
    heal_and_scale("catena-store", [5, 1, 3])
    eventually("rm -f b.tar.gz; catena backup b.tar.gz")
    eventually("catena etcdctl del kept")
    # A restore that only one pod can read changes nothing.
    shell("""install -m 644 b.tar.gz volumes/$(kubectl get pvc data-catena-store-0 -o jsonpath='{.metadata.uid}')
        kubectl annotate configmap catena-store catena/restore=/data/b.tar.gz""")
    delete_pods("-l app.kubernetes.io/name=catena-store")
    eventually("grep 'waiting until all pods' catena-store-0.log")
    shell("kubectl annotate configmap catena-store catena/restore-")
    assert eventually("catena etcdctl get kept") == ""
    # The other two volumes are a quorum of the old cluster.
    shell("kubectl scale statefulset catena-store --replicas=0; kubectl delete pod --all --ignore-not-found")
    shell("kubectl scale statefulset catena-store --replicas=1")
    restore("catena-store", "/data/b.tar.gz", 1)
    shell("kubectl scale statefulset catena-store --replicas=3")
    wait_for_members("catena-store", 3)

    lose_volumes("catena-store", [0, 1])
    shell("kubectl annotate configmap catena-store catena/force-new-cluster=catena-store-2")
    delete_pods("catena-store-2")
    wait_for_members("catena-store", 3)


def backups_have_their_service_account():
    template = f"helm template store {CHART} --set image=catena:1,backups.enabled=true"

    def render(values):
        shell(f"{template} --set-json 'backups.serviceAccount={json.dumps(values)}' >rendered.yaml")
        items = json.loads(shell("kubectl apply --server-side --dry-run=server --validate=strict -f rendered.yaml -o json"))["items"]
        job = next(item for item in items if item["kind"] == "CronJob")
        pod = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        assert pod["automountServiceAccountToken"] is False
        accounts = {item["metadata"]["name"]: item["metadata"].get("annotations") for item in items if item["kind"] == "ServiceAccount"}
        del accounts["store"]
        return pod.get("serviceAccountName"), accounts

    role = {"eks.amazonaws.com/role-arn": "arn:aws:iam::111122223333:role/backups"}
    assert render(None) == (None, {})
    assert render({"name": "existing"}) == ("existing", {})
    assert render({"create": True, "name": "own"}) == ("own", {"own": None})
    assert render({"create": True, "annotations": role}) == ("store-backup", {"store-backup": role})
    assert "needs backups.serviceAccount.create" in shell(f"! {template} --set backups.serviceAccount.annotations.a=b 2>&1")


def releases_keep_their_names_and_passwords():
    def password(name):
        return shell(f"kubectl get secret {name}-root -o jsonpath='{{.data.password}}' | base64 -d")

    def stores():
        return shell("kubectl get statefulsets -o jsonpath='{.items[*].metadata.name}'").split()

    def refuses(command, reason):
        output = shell(f"! ({command}) 2>&1")
        assert reason in output, output

    # The store is a dependency of the chart `app`. The release `old` has it from 0.5.0.
    values = "--set catena-store.image=catena:1,catena-store.replicas=0"
    shell(f"""helm create app; rm -r app/templates/*; cp -r {ROOT}/tests/upgrade/chart app/charts/; helm install old app {values}
        rm -r app/charts/*; cp -r {CHART} app/charts/; helm install new app {values}""")
    first = password("old")
    shell("helm upgrade old app --reuse-values; helm rollback old 1; helm upgrade old app --reuse-values; kubectl get configmap old")
    assert stores() == ["new-catena-store", "old"] and password("old") == first
    refuses(f"helm template old app {values}", "fullnameOverride")
    refuses(f"helm upgrade new app {values} --set catena-store.fullnameOverride=other", "would start empty")

    shell("cp -r app two; echo 'dependencies: [{name: catena-store, version: \"*\", alias: meta}]' >>two/Chart.yaml")
    for release in ["old", "new"]:
        refuses(f"helm upgrade {release} two --set meta.image=catena:1", "would start empty")

    shell("""kubectl patch secret new-catena-store-root -p '{"stringData": {"password": "changed"}}'""")
    for command in [
        f"upgrade new app {values} --force-replace --server-side=false",
        "rollback new 1",
        "uninstall new",
        f"install new app {values} --set catena-store.assignedIds=true",
    ]:
        shell(f"helm {command}")
        assert password("new-catena-store") == "changed", command
    assert "runAsUser" not in shell("kubectl get statefulset new-catena-store -o yaml")

    like_argo = f"helm template argo {CHART} --set image=catena:1,replicas=0 | kubectl apply -f -"
    shell(like_argo)
    refuses(like_argo, "immutable")

    shell("""catena cluster kubernetes --secure --image catena:1 --namespace default
        kubectl apply -f catena-kubernetes/1-secrets.yaml -f catena-kubernetes/2-store.yaml
        kubectl get secret catena-store-tls -o jsonpath='{.data.ca\\.crt}' | base64 -d >ca.crt""")
    os.environ.update(ETCDCTL_ENDPOINTS="https://catena-store-2.catena-store.default.svc:2379", ETCDCTL_CACERT="ca.crt")
    eventually(f"catena etcdctl --user root:{password('catena-store')} put kept yes")
    refuses("catena etcdctl get kept", "user name is empty")


def design(file):
    """The StatefulSet with the defaults of the API server, apart from variables and the names of ports."""
    text = shell(f"kubectl apply --dry-run=server --validate=strict -f {file} -o json").replace("catena-store-backups", "catena-backups")
    spec = next(item for item in json.loads(text)["items"] if item["kind"] == "StatefulSet")["spec"]
    pod = spec.pop("template")["spec"]
    for container in pod["initContainers"] + pod["containers"]:
        for key in ["env", "ports", "lifecycle"]:
            container.pop(key, None)
    return json.dumps([spec, pod], sort_keys=True)


if __name__ == "__main__":
    node.start(sys.argv[1], sys.argv[2])
    try:
        globals()[sys.argv[3]]()
    except AssertionError:
        print(shell("kubectl get pods,pvc; tail -n 12 *.log | cut -c1-500 || true"), file=sys.stderr)
        raise
