# Runs the programs of the manual's examples for `each --results` as real services. Each job travels from an outbox through
# the program's inbox and a second outbox to a last inbox. `.ci/packages real_programs` runs this scenario.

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
