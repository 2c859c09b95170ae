# shellcheck shell=sh source=/dev/null
# Gives the scripts in /usr/share/paddock/bin the environment of the service. The service itself does not read this file.
: "${ZOO_LOG_DIR:=/var/log/paddock}"
[ ! -r /etc/default/paddock ] || . /etc/default/paddock
