# Delays SIGTERM until the cluster can spare this node. Kubernetes needs most of a minute to notice a dead machine,
# and knows nothing of lagging replicas. Usage: pre-stop PEER_SERVICE DOMAIN [FLAG...]
service=$1 domain=$2
shift 2
set -- --bootstrap-config "$OUTLAST_CONFIG" "$@"

# An uninstall also revokes access to the API server. Asks repeatedly, so that a lost DNS reply does not count.
is_uninstalled() {
    for _ in 1 2 3 4 5; do
        ! getent hosts "$service.$domain" && getent hosts "kubernetes.default.$domain" || return 1
        sleep 2
    done
}

# Exit code 4: the node was removed from the cluster.
until outlast upgrade next --node "$POD_NAME" --timeout 0s "$@" >/dev/null 2>&1 || [ $? = 4 ]; do
    if is_uninstalled >/dev/null 2>&1; then
        echo "stopping without a passed availability check, because the Service $service is gone"
        exit 1
    fi
    sleep 2
done
