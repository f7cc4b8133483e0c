#!/usr/bin/env python3
"""Runs valgrind with a seccomp filter that refuses PR_GET_AUXV, as kernels before 6.4 do.

A program then reads the auxiliary vector that valgrind provides. With the kernel's, a node crashes under valgrind 3.19.
"""

import ctypes
import errno
import os
import struct
import sys

PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, PR_GET_AUXV = 22, 38, 0x41555856
SECCOMP_MODE_FILTER, RET_ERRNO, RET_ALLOW = 2, 0x50000, 0x7FFF0000
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
FIRST_ARGUMENT = 16

# The option is a magic number, so the filter need not know the number of `prctl` on each architecture.
steps = [
    (LOAD, 0, 0, FIRST_ARGUMENT),
    (JUMP_IF_EQUAL, 0, 1, PR_GET_AUXV),
    (RETURN, 0, 0, RET_ERRNO | errno.EINVAL),
    (RETURN, 0, 0, RET_ALLOW),
]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
program = struct.pack("HP", len(steps), ctypes.addressof(code))

prctl = ctypes.CDLL(None, use_errno=True).prctl
if prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0):
    sys.exit(f"hotpath: cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
os.execvp("valgrind", ["valgrind", *sys.argv[1:]])
