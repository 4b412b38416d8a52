#!/bin/sh
# Checks the member at its first advertised URL, with the password and the certificates of the container. Further URLs are often for the
# host, and cannot be reached from here.
password=$ETCD_ROOT_PASSWORD
[ -z "$ETCD_ROOT_PASSWORD_FILE" ] || password=$(cat "$ETCD_ROOT_PASSWORD_FILE")
[ -z "$password" ] || export ETCDCTL_USER="${ETCDCTL_USER:-root:$password}"
[ -z "$ETCD_ADVERTISE_CLIENT_URLS" ] || export ETCDCTL_ENDPOINTS="${ETCD_ADVERTISE_CLIENT_URLS%%,*}"
[ -z "$ETCD_TRUSTED_CA_FILE" ] || export ETCDCTL_CACERT="$ETCD_TRUSTED_CA_FILE"
[ -z "$ETCD_CERT_FILE" ] || export ETCDCTL_CERT="$ETCD_CERT_FILE" ETCDCTL_KEY="$ETCD_KEY_FILE"

# Without a CA, nothing can verify the member's own certificate.
case $ETCDCTL_ENDPOINTS in
    https://*) [ -n "$ETCDCTL_CACERT" ] || export ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true ;;
esac
exec etcdctl endpoint health
