# Runs the programs of the manual's examples for `each --results` as real services. Each job travels from an outbox through
# the program's inbox and a second outbox to a last inbox. `.ci/packages real_programs` runs this scenario.
# It then runs scripts that write into their current directory, two at a time, as services of `work`.

program_packages=(ffmpeg tesseract-ocr poppler-utils unzip fonts-dejavu-core)

# download_programs DIR fetches the packages that this machine lacks. Only the temporary system installs them.
download_programs() {
  apt-get update -qq
  mkdir -p "$1/programs/partial"
  apt_programs "$1" --download-only
}

apt_programs() { # apt_programs DIR FLAG
  DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends -o Dir::Cache::archives="$1/programs" \
    -o APT::Sandbox::User=root -o DPkg::Lock::Timeout=300 -o DPkg::Options::=--force-unsafe-io "$2" "${program_packages[@]}" >/dev/null
}

with_programs() { # with_programs DIR
  local began inputs=/srv/inputs
  rm -f /var/lib/man-db/auto-update # only to save time
  apt_programs "$1" --no-download
  dpkg --no-triggers -i "$1"/old/*.deb
  began=$SECONDS
  mkdir $inputs
  start_chains videos scans pdfs archives
  converts_videos
  recognizes_text
  splits_pages
  unpacks_archives
  echo "packages: ffmpeg, tesseract, pdfseparate and unzip ran as services in $((SECONDS - began))s"
  began=$SECONDS
  encodes_in_two_passes
  recognizes_documents
  echo "packages: two-pass ffmpeg and an OCR script ran with --parallel 2 in $((SECONDS - began))s"
}

# start_chains NAME… starts a node that sends /opt/NAME/jobs to /opt/NAME/in, and /opt/NAME/done to /opt/NAME/next.
# Unlike /srv, /opt is read-only for a service unless its settings open a directory.
start_chains() {
  local name flags=()
  for name; do
    flags+=(--send "$name=/opt/$name/jobs" --collect "$name=/opt/$name/in")
    flags+=(--send "$name-done=/opt/$name/done,subdirectories" --collect "$name-done=/opt/$name/next,subdirectories")
  done
  bucket-relay init --advertise 127.0.0.1 "${flags[@]}" --start >/dev/null
}

serve() { bucket-relay each "/opt/$1/in" --results "/opt/$1/done" --tries 1 --start -- "${@:2}"; } # serve NAME COMMAND…

submit() { # submit NAME FILE…: sends files of $inputs
  local file
  for file in "${@:2}"; do
    install -m 0644 "$inputs/$file" "/opt/$1/jobs/.new"
    mv "/opt/$1/jobs/.new" "/opt/$1/jobs/$file"
  done
}

files_in() { find "$1" -mindepth 1 -name '.*' -prune -o -type f -printf '%P\n' | LC_ALL=C sort; }

has_files() { (($(files_in "$1" | wc -l) >= $2)); } # has_files DIR COUNT

is_dead_letter() { [[ $(bucket-relay dead ls) == *"$1"* ]]; }

# delivers NAME CORRUPT RESULT… checks that the corrupt input fails, and that exactly the results arrive.
delivers() {
  local dir=/opt/$1 want got
  want=$(printf '%s\n' "${@:3}" | LC_ALL=C sort)
  eventually "$2 becomes a dead letter" is_dead_letter "$2"
  eventually "the results of $1 arrive" has_files "$dir/next" $(($# - 2))
  bucket-relay wait "$dir/done" --timeout 1m >/dev/null # a file that should not exist arrives too
  got=$(files_in "$dir/next")
  [[ $got == "$want" ]] || fail "the results of $1 are: $got; want: $want"
  bucket-relay each "$dir/in" --stop
}

converts_videos() {
  ffmpeg -v error -f lavfi -i testsrc=size=64x48:rate=5:duration=1 -c:v mjpeg "$inputs/-y.mov"
  ffmpeg -v error -f lavfi -i testsrc=size=32x32:rate=5:duration=2 -c:v mjpeg "$inputs/summer holiday.v2.mov"
  head -c 2000 "$inputs/-y.mov" >$inputs/corrupt.mov
  serve videos ffmpeg -i {} {result}.mp4
  submit videos corrupt.mov -y.mov 'summer holiday.v2.mov'
  delivers videos corrupt.mov -y.mp4 'summer holiday.v2.mp4'
  prints h264,64,48,5 describe_video /opt/videos/next/-y.mp4
  prints h264,32,32,10 describe_video '/opt/videos/next/summer holiday.v2.mp4'
}

describe_video() { ffprobe -v error -count_frames -show_entries stream=codec_name,width,height,nb_read_frames -of csv=p=0 "$1"; }

draw() { # draw TEXT FILE: creates a scan in $inputs
  ffmpeg -v error -f lavfi -i color=white:size=640x120 -frames:v 1 \
    -vf "drawtext=text=$1:fontsize=48:x=30:y=35:fontfile=/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf" "$inputs/$2"
}

recognizes_text() {
  draw 'Invoice for pallets' 'first scan.png'
  draw 'Delivery note' -l.png
  head -c 100 "$inputs/-l.png" >$inputs/corrupt.png # tesseract creates its output before it reads the image
  serve scans tesseract {} {result}
  submit scans corrupt.png 'first scan.png' -l.png
  delivers scans corrupt.png 'first scan.txt' -l.txt
  prints 'Invoice for pallets' cat '/opt/scans/next/first scan.txt'
  prints 'Delivery note' cat /opt/scans/next/-l.txt
}

splits_pages() {
  local page words=([1]=Apples Pears Plums)
  for page in 1 2 3; do
    draw "${words[page]}" "page-$page.png"
  done
  printf '%s\n' $inputs/page-?.png >$inputs/pages.txt
  tesseract $inputs/pages.txt "$inputs/annual report" pdf
  cp "$inputs/annual report.pdf" $inputs/prices.pdf
  head -c 300 $inputs/prices.pdf >$inputs/corrupt.pdf
  serve pdfs pdfseparate {} {result}-%d.pdf
  submit pdfs corrupt.pdf 'annual report.pdf' prices.pdf
  delivers pdfs corrupt.pdf {'annual report',prices}-{1,2,3}.pdf
  for page in 1 2 3; do
    [[ $(pdftotext "/opt/pdfs/next/annual report-$page.pdf" - | tr -d '[:space:]') == "${words[page]}" ]] || fail "page $page has another text"
  done
}

unpacks_archives() {
  local tree=$inputs/tree
  mkdir -p "$tree/parts/large items"
  echo 'one pallet' >$tree/order.txt
  echo bolts >$tree/parts/list.csv
  head -c 100000 /dev/urandom >"$tree/parts/large items/photo.bin"
  env -C $tree python3 -m zipfile --create "$inputs/order 17.zip" order.txt parts
  # Only the large file is damaged, so unzip writes every file before it fails.
  cp "$inputs/order 17.zip" $inputs/corrupt.zip
  dd if=/dev/zero of=$inputs/corrupt.zip bs=100 count=1 seek=500 conv=notrunc status=none
  serve archives unzip {} -d {result}
  submit archives corrupt.zip 'order 17.zip'
  delivers archives corrupt.zip 'order 17'/{order.txt,parts/list.csv,'parts/large items/photo.bin'}
  diff -r $tree '/opt/archives/next/order 17' || fail "the unpacked files differ"
}

# start_pool NAME LINE… starts a worker with two slots, which turns the files of /opt/NAME/jobs into those of /opt/NAME/next.
# The lines are its script. There, `meet` waits until both slots have got that far, so that two jobs surely overlap.
start_pool() {
  local dir=/opt/$1
  bucket-relay add --send "$1=$dir/jobs" --collect "$1-done=$dir/next" >/dev/null
  install -d -o bucket-relay "$dir/slots"
  printf '%s\n' '#!/bin/sh -e' '[ -z "$(ls -A)" ] && [ "$TMPDIR" -ef . ] || { echo "the directory is not fresh" >&2; exit 1; }' \
    "meet() { touch $dir/slots/\$RELAY_SLOT; until [ -e $dir/slots/1 ] && [ -e $dir/slots/2 ]; do sleep 0.1; done; }" "${@:2}" |
    install /dev/stdin "$dir/script"
  bucket-relay invite "$1-pool" --work "$1" --send "$1-done" >"$dir/invitation"
  env -C "$dir" bucket-relay work invitation --parallel 2 --tries 1 --timeout 2m --allow slots --start -- ./script {} {result}
}

# pool_delivers NAME CORRUPT RESULT… checks that the corrupt input fails, that exactly the results arrive, and that no
# file of the script is left.
pool_delivers() {
  local dir=/opt/$1 got
  eventually "the results of $1 arrive" has_files "$dir/next" $(($# - 2))
  rejects "$2" bucket-relay wait "$dir/jobs" --processed --timeout 2m
  got=$(files_in "$dir/next")
  [[ $got == "$(printf '%s\n' "${@:3}" | LC_ALL=C sort)" ]] || fail "the results of $1 are: $got; want: ${*:3}"
  got=$(find "/var/lib/bucket-relay-work/$1" -name 'ffmpeg2pass*' -o -name 'page-*')
  [[ -z $got ]] || fail "the jobs of $1 have left: $got"
  bucket-relay work "$dir/invitation" --stop
}

# The first pass writes its statistics into the current directory, under the same name for all videos.
encodes_in_two_passes() {
  local n
  for n in 1 2 3 4; do
    ffmpeg -v error -f lavfi -i "testsrc=size=$((n * 32))x48:rate=5:duration=$n" -c:v mjpeg "$inputs/film $n.mov"
  done
  start_pool films \
    'ffmpeg -v error -i "$1" -c:v libx264 -b:v 50k -pass 1 -f null /dev/null' \
    meet \
    'ffmpeg -v error -i "$1" -c:v libx264 -b:v 50k -pass 2 "$2.mp4"'
  submit films corrupt.mov 'film '{1,2,3,4}.mov
  pool_delivers films corrupt.mov 'film '{1,2,3,4}.mp4
  for n in 1 2 3 4; do
    prints "h264,$((n * 32)),48,$((n * 5))" describe_video "/opt/films/next/film $n.mp4"
    grep -qa rc=2pass "/opt/films/next/film $n.mp4" || fail "film $n was not encoded in two passes"
  done
}

# The script fails for the longest document after it has written the pages, which must not enter a later result.
recognizes_documents() {
  local name word got
  local -A pages=([declined]='Secret Hidden Private Closed' [fruit]='Apples Pears Plums' [metals]='Copper Silver' [trees]='Maple Birch' [river]=Danube)
  for name in "${!pages[@]}"; do
    for word in ${pages[$name]}; do
      draw "$word" "word-$word.png"
      echo "$inputs/word-$word.png"
    done >"$inputs/$name.list"
    tesseract "$inputs/$name.list" "$inputs/$name" pdf
  done
  start_pool documents \
    'pdftoppm -r 70 -png "$1" page' \
    meet \
    '[ "$RELAY_NAME" != declined.pdf ]' \
    'for page in page-*.png; do OMP_THREAD_LIMIT=1 tesseract "$page" -; done >"$2.txt"'
  submit documents {declined,fruit,metals,trees,river}.pdf
  pool_delivers documents declined.pdf {fruit,metals,trees,river}.txt
  for name in fruit metals trees river; do
    got=$(tr -s '[:space:]' ' ' <"/opt/documents/next/$name.txt" | xargs)
    [[ $got == "${pages[$name]}" ]] || fail "the text of $name.pdf is: $got"
  done
}
