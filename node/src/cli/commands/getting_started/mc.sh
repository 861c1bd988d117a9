#!/bin/sh
# The commands of MinIO's client that health checks and the usual init job run. Any other command or flag is refused by name.
set -eu
aliases=${TMPDIR:-/tmp}/keepstone-mc-$(id -u)

fail() {
    echo "mc: $*" >&2
    exit 1
}

refuse() {
    fail "'$1' needs MinIO's own client: run that in another container. This stand-in has 'ready', 'ls ALIAS', 'mb'," \
        "'alias set' and 'anonymous set'"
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

# ALIAS/BUCKET. Sets bucket, url and keys.
find_bucket() {
    case $1 in */?*) bucket=${1#*/} ;; *) fail "write ALIAS/BUCKET" ;; esac
    case $bucket in
    */*) fail "$1 names a prefix, and this stand-in takes only whole buckets. Run MinIO's own client in another container" ;;
    [.-]* | *[!a-z0-9.-]*) fail "$1: the name of a bucket begins with a lower-case letter or digit, and may also have . and -" ;;
    esac
    find_alias "${1%%/*}" || fail "there is no alias ${1%%/*}"
}

fetch() {
    curl --silent --show-error --fail-with-body --max-time 30 --noproxy localhost,127.0.0.1 ${insecure:+--insecure} "$@"
}

# METHOD PATH [TYPE BODY]. The keys go through a pipe, because all users can see arguments.
send() {
    printf '%s\n' "$keys" | sed 's/[\\"]/\\&/g; s/.*/user = "&"/' |
        fetch --config - --aws-sigv4 "aws:amz:$signing_region:s3" --header x-amz-content-sha256:UNSIGNED-PAYLOAD \
            ${4:+--header "content-type: $3" --data-raw "$4"} --request "$1" --url "${url%/}/$2" 2>&1
}

# As `send`, and sets answer. An init job in its own container does not know the store's region, so it learns that from the refusal.
signed() {
    answer=$(send "$@") && return
    expected=$(printf '%s\n' "$answer" | sed -n 's,.*<Code>AuthorizationHeaderMalformed<.*<Region>\([a-z0-9-]*\)<.*,\1,p')
    [ -n "$expected" ] || return 1
    signing_region=$expected
    answer=$(send "$@")
}

# ALIAS URL KEY SECRET [API]
set_alias() {
    [ $# = 4 ] || [ $# = 5 ] || fail "write ALIAS URL KEY SECRET"
    case ${5:-$api} in [Ss]3[Vv]4) ;; *) fail "the only API is S3v4: Keepstone refuses signature version 2" ;; esac
    case $1 in *[!A-Za-z0-9_-]*) fail "the name of an alias has letters, digits, - and _" ;; esac
    url=$2
    keys=$3:$4
    # Scripts repeat this command until the server answers.
    signed GET "" || case $answer in *AccessDenied*) ;; *) fail "cannot use $url: $answer" ;; esac
    umask 077
    mkdir -p "$aliases"
    [ -O "$aliases" ] || fail "$aliases belongs to another user. Set TMPDIR to another folder"
    printf '%s\n' "$url" "$keys" >"$aliases/$1"
    echo "Added \`$1\` successfully."
}

# RESOURCE ACTION... Prints a statement that allows these actions to anybody.
statement() {
    resource=$1
    shift
    actions=$(printf '"s3:%s",' "$@")
    printf '{"Effect":"Allow","Principal":{"AWS":["*"]},"Action":[%s],"Resource":["arn:aws:s3:::%s"]}' "${actions%,}" "$resource"
}

# POLICY. Whether it only allows anybody some of the actions of `public`, on the whole bucket. Nothing else is lost if it is replaced.
# Writers order keys and actions differently, so this removes each known part, and looks whether more than punctuation is left.
is_replaceable() {
    known='GetBucketLocation|ListBucket|ListBucketMultipartUploads|AbortMultipartUpload|ListMultipartUploadParts|(Get|Put|Delete)Object'
    unknown=$(printf '%s\n' "$1" | sed -E '
        s/"Version":"2012-10-17"|"Statement":|"Sid":""|"Effect":"Allow"|"Principal":\{"AWS":\["\*"\]\}//g
        s/"Action":\[("s3:('"$known"')",?)+\]//g
        s,"Resource":\["arn:aws:s3:::[a-z0-9.-]+(/\*)?"\],,g
        s/[][{},]//g') && [ -z "$unknown" ]
}

# PERMISSION ALIAS/BUCKET. Grants the same actions as MinIO's client.
set_anonymous() {
    [ $# = 2 ] || fail "write 'mc anonymous set PERMISSION ALIAS/BUCKET'"
    find_bucket "${2%/}"
    writes="AbortMultipartUpload DeleteObject ListMultipartUploadParts PutObject"
    case $1 in
    none | private) on_bucket='' on_objects='' ;;
    download) on_bucket="GetBucketLocation ListBucket" on_objects=GetObject ;;
    upload) on_bucket="GetBucketLocation ListBucketMultipartUploads" on_objects=$writes ;;
    public) on_bucket="GetBucketLocation ListBucket ListBucketMultipartUploads" on_objects="GetObject $writes" ;;
    *) fail "the permission must be none, private, download, upload or public" ;;
    esac
    # MinIO's client merges its statements into the policy. This script replaces it, which could drop a Deny or another user's rights.
    # The curl of Debian 12 signs a query correctly only if each name has its `=`.
    if signed GET "$bucket?policy="; then
        is_replaceable "$answer" ||
            fail "$2 has another policy, which this stand-in would overwrite. Nothing has changed. To add to that policy, run MinIO's" \
                "own client in another container"
    else
        case $answer in *NoSuchBucketPolicy*) ;; *) fail "cannot read the policy of $2: $answer" ;; esac
    fi
    if [ -z "$on_bucket" ]; then
        signed DELETE "$bucket?policy=" || fail "cannot remove the policy of $2: $answer"
        echo "Access permission for \`$2\` is set to \`private\`"
    else
        # shellcheck disable=SC2086 # Each action is an argument.
        statements=$(statement "$bucket" $on_bucket),$(statement "$bucket/*" $on_objects)
        signed PUT "$bucket?policy=" application/json "{\"Version\":\"2012-10-17\",\"Statement\":[$statements]}" ||
            fail "cannot set the policy of $2: $answer"
        echo "Access permission for \`$2\` is set to \`$1\`"
    fi
}

signing_region=${MINIO_SITE_REGION:-${MINIO_REGION:-${MINIO_REGION_NAME:-us-east-1}}}
insecure=
may_exist=
check=cluster
api=S3v4
bucket_region=us-east-1
unknown_flag=
# A flag whose value is the next word.
open_flag=
for word; do
    shift
    word=${open_flag:+$open_flag=}$word
    open_flag=
    case $word in
    --insecure) insecure=yes ;;
    -p | --ignore-existing) may_exist=yes ;;
    --cluster-read) check=cluster/read ;;
    --api | --region) open_flag=$word ;;
    --api=*) api=${word#*=} ;;
    --region=*) bucket_region=${word#*=} ;;
    -q | --quiet | --no-color) ;;
    # Without its value, which may be a secret.
    -*) unknown_flag=${unknown_flag:-${word%%=*}} ;;
    *) set -- "$@" "$word" ;;
    esac
done
case ${1:-} in
admin | quota)
    fail "'mc $1' needs MinIO's own client: run that in another container, with the root key. Or declare users, keys, policies and" \
        "buckets in a file, and start the server with --apply FILE"
    ;;
# The store refuses these to MinIO's own client too, so the usual advice would lead nowhere.
batch | idp)
    fail "'mc $1' needs a part of MinIO's admin API that Keepstone lacks. See 'keepstone --help'"
    ;;
esac
# Here a word that begins with a hyphen may be the secret itself, so it is not quoted.
case ${unknown_flag:+${1:-}} in
alias | config) fail "'mc $1' got a flag that this stand-in lacks, or a key that begins with a hyphen. Give such a key in MC_HOST_ALIAS" ;;
esac
[ -z "$unknown_flag" ] || refuse "$unknown_flag"
[ -z "$open_flag" ] || fail "$open_flag needs a value"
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
    [ "$1" = set ] || refuse "mc alias $1"
    shift
    set_alias "$@"
    ;;
config)
    # The former name of `alias set`.
    [ "$1 ${2:-}" = "host add" ] || refuse "mc config $1${2:+ $2}"
    shift 2
    set_alias "$@"
    ;;
anonymous | policy)
    # Former names of `anonymous set` are `policy set`, and before that `policy` alone.
    case "$command $1" in
    *" set") shift ;;
    "policy none" | "policy private" | "policy download" | "policy upload" | "policy public") ;;
    *) refuse "mc $command $1" ;;
    esac
    set_anonymous "$@"
    ;;
ls)
    find_alias "${1%/}" || refuse "mc ls $1"
    # Health checks without a shell pass `| grep NAME` as arguments, which MinIO's client takes for empty local folders.
    [ "${2:-|}" = "|" ] || refuse "mc ls $*"
    signed GET "" || fail "cannot list $1: $answer"
    echo "$answer" | tr '<' '\n' | sed -n 's,^Name>\(.*\),\1/,p'
    ;;
mb)
    case $bucket_region in
    *[!A-Za-z0-9_-]*) fail "the name of a region has letters, digits, - and _" ;;
    # S3's first region is asked for by naming none.
    "" | us-east-1) location= ;;
    *) location="<CreateBucketConfiguration><LocationConstraint>$bucket_region</LocationConstraint></CreateBucketConfiguration>" ;;
    esac
    for target; do
        target=${target%/}
        find_bucket "$target"
        signed PUT "$bucket" application/xml "$location" ||
            case $may_exist$answer in yes*BucketAlreadyOwnedByYou*) ;; *) fail "cannot make $target: $answer" ;; esac
        echo "Bucket created successfully \`$target\`."
    done
    ;;
*) refuse "mc $command" ;;
esac
