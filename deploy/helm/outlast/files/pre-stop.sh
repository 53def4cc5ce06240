# Delays SIGTERM until the cluster can spare this node. Kubernetes needs most of a minute to notice a dead machine,
# and knows nothing of lagging replicas. Usage: pre-stop SECONDS PEER_SERVICE DOMAIN [FLAG...]
deadline=$(($(date +%s) + $1)) service=$2 domain=$3 useless=0
shift 3

is_uninstalled() {
    ! getent hosts "$service.$domain" && getent hosts "kubernetes.default.$domain"
}

until reason=$(outlast upgrade next --node "$POD_NAME" --timeout 1s "$@" 2>&1); do
    # Waiting protects nothing if the node does not serve, or if its peers will not return.
    if { ! outlast status || is_uninstalled; } >/dev/null 2>&1; then useless=$((useless + 1)); else useless=0; fi
    if [ "$useless" -ge 3 ] || [ "$(date +%s)" -ge "$deadline" ]; then
        echo "stopping without a passed availability check: $reason"
        exit 1
    fi
    sleep 2
done
