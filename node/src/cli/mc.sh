#!/bin/sh
# Four commands of MinIO's client. Any other command or flag is refused by name.
set -eu
aliases=${TMPDIR:-/tmp}/keepstone-mc-$(id -u)

fail() {
    echo "mc: $*" >&2
    exit 1
}

refuse() {
    fail "'$1' needs MinIO's own client: run that in another container. This stand-in has 'ready', 'ls ALIAS', 'mb' and 'alias set'"
}

# Sets url and keys. As in Bitnami's image, `local` has the root's keys.
find_alias() {
    given=$(printenv "MC_HOST_$1" || true)
    if [ -n "$given" ]; then
        rest=${given#*://}
        url=${given%%://*}://${rest##*@}
        keys=${rest%@*}
        case $rest in *:*@*) ;; *) keys=: ;; esac
    elif [ -O "$aliases" ] && [ -f "$aliases/$1" ]; then
        { read -r url && read -r keys; } <"$aliases/$1"
    elif [ "$1" = local ]; then
        url=http://localhost:${MINIO_API_PORT_NUMBER:-9000}
        keys=${MINIO_ROOT_USER:-${MINIO_ACCESS_KEY:-}}:${MINIO_ROOT_PASSWORD:-${MINIO_SECRET_KEY:-}}
    else
        return 1
    fi
}

fetch() {
    curl --silent --show-error --fail-with-body --max-time 30 --noproxy localhost,127.0.0.1 ${insecure:+--insecure} "$@"
}

# METHOD PATH. The keys go through a pipe, because all users can see arguments.
signed() {
    printf '%s\n' "$keys" | sed 's/[\\"]/\\&/g; s/.*/user = "&"/' |
        fetch --config - --aws-sigv4 "aws:amz:${MINIO_SITE_REGION:-${MINIO_REGION:-${MINIO_REGION_NAME:-us-east-1}}}:s3" \
            --header x-amz-content-sha256:UNSIGNED-PAYLOAD --request "$1" --url "${url%/}/$2"
}

insecure=
may_exist=
check=cluster
for word; do
    shift
    case $word in
    --insecure) insecure=yes ;;
    -p | --ignore-existing) may_exist=yes ;;
    --cluster-read) check=cluster/read ;;
    -q | --quiet | --no-color) ;;
    -*) refuse "$word" ;;
    *) set -- "$@" "$word" ;;
    esac
done
[ $# -ge 2 ] || refuse "mc $*"
command=$1
shift

case $command in
ready)
    find_alias "${1%/}" || fail "there is no alias $1"
    until fetch --output /dev/null --url "${url%/}/minio/health/$check"; do sleep 1; done
    echo "The cluster '$1' is ready"
    ;;
alias)
    if [ "$1" != set ] || [ $# != 5 ]; then refuse "mc alias $1"; fi
    case $2 in *[!A-Za-z0-9_-]*) fail "the name of an alias has letters, digits, - and _" ;; esac
    url=$3
    keys=$4:$5
    # Scripts repeat this command until the server answers.
    answer=$(signed GET "") || case $answer in *AccessDenied*) ;; *) fail "cannot use $url: $answer" ;; esac
    umask 077
    mkdir -p "$aliases"
    [ -O "$aliases" ] || fail "$aliases belongs to another user. Set TMPDIR to another folder"
    printf '%s\n' "$url" "$keys" >"$aliases/$2"
    echo "Added \`$2\` successfully."
    ;;
ls)
    find_alias "${1%/}" || refuse "mc ls $1"
    # Health checks without a shell pass `| grep NAME` as arguments, which MinIO's client takes for empty local folders.
    [ "${2:-|}" = "|" ] || refuse "mc ls $*"
    answer=$(signed GET "") || fail "cannot list $1: $answer"
    echo "$answer" | tr '<' '\n' | sed -n 's,^Name>\(.*\),\1/,p'
    ;;
mb)
    for target; do
        target=${target%/}
        case $target in */*[!a-z0-9.-]*) refuse "mc mb $target" ;; */?*) ;; *) fail "write ALIAS/BUCKET" ;; esac
        find_alias "${target%%/*}" || fail "there is no alias ${target%%/*}"
        answer=$(signed PUT "${target#*/}") ||
            case $may_exist$answer in yes*BucketAlreadyOwnedByYou*) ;; *) fail "cannot make $target: $answer" ;; esac
        echo "Bucket created successfully \`$target\`."
    done
    ;;
*) refuse "mc $command" ;;
esac
