#!/bin/sh
# Checks the member at its first advertised URL, with the password and the certificates of the container. Further URLs are often for the
# host, and cannot be reached from here.
password=$ETCD_ROOT_PASSWORD
[ ! -r "$ETCD_ROOT_PASSWORD_FILE" ] || password=$(cat "$ETCD_ROOT_PASSWORD_FILE")
[ -z "$password" ] || export ETCDCTL_USER="${ETCDCTL_USER:-root:$password}"
[ -z "$ETCD_ADVERTISE_CLIENT_URLS" ] || export ETCDCTL_ENDPOINTS="${ETCD_ADVERTISE_CLIENT_URLS%%,*}"
[ ! -f "$ETCD_TRUSTED_CA_FILE" ] || export ETCDCTL_CACERT="$ETCD_TRUSTED_CA_FILE"
[ ! -f "$ETCD_CERT_FILE" ] || export ETCDCTL_CERT="$ETCD_CERT_FILE" ETCDCTL_KEY="$ETCD_KEY_FILE"

# A member that listens only with TLS may still advertise http, which is the default.
case $ETCD_LISTEN_CLIENT_URLS in
    *http://*) ;;
    *https://*)
        endpoint=${ETCDCTL_ENDPOINTS:-127.0.0.1:2379}
        export ETCDCTL_ENDPOINTS="https://${endpoint#*://}"
        ;;
esac

# No CA has signed a certificate that the member has generated.
[ "$ETCD_AUTO_TLS" != true ] || [ -f "$ETCD_CERT_FILE" ] || unset ETCDCTL_CACERT

# Without a CA, nothing can verify the member's own certificate.
case $ETCDCTL_ENDPOINTS in
    https://*) [ -n "$ETCDCTL_CACERT" ] || export ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true ;;
esac
exec etcdctl endpoint health
