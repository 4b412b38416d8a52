#!/bin/sh
exec etcd "$@"
