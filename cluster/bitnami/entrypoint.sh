#!/bin/sh
# Runs the command of the container. Flags without a command are those of etcd.
case $1 in '' | -*) set -- etcd "$@" ;; esac
exec "$@"
