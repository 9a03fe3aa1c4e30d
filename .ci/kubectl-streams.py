"""The checks of .ci/kubectl-streams that need a terminal, many sockets, or the Python client. They use the pod `box`."""

import fcntl
import hashlib
import os
import pty
import signal
import socket
import struct
import subprocess
import sys
import termios
from concurrent.futures import ThreadPoolExecutor


def on_terminal(*arguments):
    """Starts kubectl on a terminal. Returns its process, the terminal, and a function that waits for a text."""
    master, slave = pty.openpty()
    fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("4H", 31, 111, 0, 0))
    kubectl = subprocess.Popen(["kubectl", *arguments], stdin=slave, stdout=slave, stderr=slave)
    os.close(slave)

    def expect(text):
        seen = b""
        while text not in seen:
            try:
                seen += os.read(master, 1)
            except OSError:
                sys.exit(f"kubectl has ended without {text}: {seen}")

    return kubectl, master, expect


def terminal():
    """`kubectl exec -it` passes on the size of the terminal, its changes, Ctrl-C and the exit code."""
    script = "trap 'exit 9' INT; stty size; read word; echo got $word; while sleep 0.1; do stty size; done"
    kubectl, master, expect = on_terminal("exec", "-it", "box", "--", "sh", "-c", script)
    expect(b"31 111")
    os.write(master, b"it\r")
    expect(b"got it")
    fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("4H", 42, 122, 0, 0))
    kubectl.send_signal(signal.SIGWINCH)
    expect(b"42 122")
    os.write(master, b"\x03")
    assert kubectl.wait() == 9


def shell(overrides):
    """`kubectl run -it --rm` shows the first prompt, passes on the size and the exit code, and deletes its pod."""
    options = ["--rm", "--restart", "Never", "--image", "app:1", "--env", "PS1=ready>", "--overrides", overrides]
    kubectl, master, expect = on_terminal("run", "shell", "-it", *options, "--", "sh")
    expect(b"ready>")
    os.write(master, b"until stty size | grep ^31; do sleep 0.1; done\r")
    expect(b"31 111")
    os.write(master, b"exit 6\r")
    expect(b"deleted")
    assert kubectl.wait() == 6


def echo(port, mebibytes):
    """Many connections are open at once, and each gets its own data back, even after it has ended its input."""

    def exchange(connection, size):
        data = os.urandom(size)
        with connection, ThreadPoolExecutor(1) as reader:
            answer = reader.submit(connection.makefile("rb").read)
            connection.sendall(data)
            connection.shutdown(socket.SHUT_WR)
            assert answer.result() == data

    def connect():
        connection = socket.create_connection(("127.0.0.1", int(port)))
        connection.sendall(b"?")
        assert connection.recv(1) == b"?"
        return connection

    sizes = [int(mebibytes) << 20] + [100_000] * 99
    with ThreadPoolExecutor(len(sizes)) as pool:
        list(pool.map(exchange, [connect() for _ in sizes], sizes))


def client():
    """The Python client runs programs and forwards ports over the channels of a WebSocket."""
    from kubernetes import client, config, stream

    config.load_kube_config()
    api = client.CoreV1Api()

    def run(script, **more):
        command = ["sh", "-c", script]
        return stream.stream(api.connect_get_namespaced_pod_exec, "box", "default", command=command, stdout=True, stderr=True, **more)

    assert run("echo hello") == "hello\n"
    data = "0123456789" * 500_000
    session = run(f"head -c {len(data)} | md5sum; echo err >&2; exit 3", stdin=True, _preload_content=False)
    session.write_stdin(data)
    session.run_forever()
    assert session.read_stdout().split()[0] == hashlib.md5(data.encode()).hexdigest()
    assert (session.read_stderr(), session.returncode) == ("err\n", 3)

    ports = stream.portforward(api.connect_get_namespaced_pod_portforward, "box", "default", ports="80,7")
    ports.socket(7).sendall(b"?")
    assert ports.socket(7).recv(1) == b"?"
    ports.socket(80).sendall(b"GET / HTTP/1.0\r\n\r\n")
    page = b""
    while not page.endswith(b"hello\n"):
        part = ports.socket(80).recv(4096)
        assert part, page
        page += part
    ports.close()


signal.alarm(90)
{"terminal": terminal, "shell": shell, "echo": echo, "client": client}[sys.argv[1]](*sys.argv[2:])
print("ok:", *sys.argv[1:])
