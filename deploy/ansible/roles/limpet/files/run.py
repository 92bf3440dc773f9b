"""Runs the command that the standard input describes: {"argv": [...], "variables": {...}}.

Ansible's own ways do not fit. Its keyword environment puts secrets into a command line, which sudo logs.
Its module command replaces $NAME and ~ in arguments.
"""
import json
import os
import subprocess
import sys

request = json.load(sys.stdin)
argv = [str(word) for word in request["argv"]]
os.environ.update({name: str(value) for name, value in request["variables"].items() if value})

# install.sh puts limpet into one of these directories, which sudo's PATH may lack.
directory = os.environ.get("INSTALL_LIMPET_BIN_DIR", "/usr/local/bin:/opt/bin")
os.environ["PATH"] = directory + ":" + os.environ.get("PATH", os.defpath)

try:
    sys.exit(subprocess.call(argv))
except OSError as error:
    sys.exit("cannot run %s: %s" % (argv[0], error.strerror))
