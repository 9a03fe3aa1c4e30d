"""Takes the place of the programs in a chart.

`render IMAGE` is a post-renderer for helm. It replaces images and commands, and moves missing host paths into the
working directory. All other fields stay. `run PLAN` is the new command of a container.
"""
import json
import os
import re
import signal
import socket
import ssl
import sys
import threading
import time

ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount'


def objects_in(tree):
    if isinstance(tree, dict):
        yield tree
    if isinstance(tree, (dict, list)):
        for child in tree.values() if isinstance(tree, dict) else tree:
            yield from objects_in(child)


def missing_secrets(objects):
    """The keys of the Secrets that pods need and that one of the chart's programs would create."""
    needed = {}
    for it in objects_in([it for it in objects if it['kind'] != 'Secret']):
        source = it.get('secretKeyRef') or it.get('secret')
        if isinstance(source, dict) and not source.get('optional'):
            keys = needed.setdefault(source.get('name') or source['secretName'], {})
            keys.update({key['key']: 'value' for key in objects_in(source) if 'key' in key})
    declared = {it['metadata']['name'] for it in objects if it['kind'] == 'Secret'}
    return {name: keys for name, keys in needed.items() if name not in declared}


def replace_program(container, image, ends, secrets):
    named = {it.get('name'): it['containerPort'] for it in container.get('ports') or []}
    ports = set()
    for it in objects_in(container):
        if it.get('exec'):
            it['exec']['command'] = ['true']
        if check := it.get('httpGet') or it.get('tcpSocket'):
            ports.add(named.get(check['port'], check['port']))
    mounts = [it['mountPath'] for it in container.get('volumeMounts') or []]
    plan = dict(ends=ends, ports=sorted(ports), mounts=mounts, secrets=secrets)
    container.update(image=image, command=['/usr/local/bin/python', '-IS', '/stand_in.py', 'run', json.dumps(plan)])


def render(image):
    import yaml

    texts = re.split(r'(?m)^---\n', sys.stdin.read())
    wanted = r'(?m)^kind: "?(Deployment|StatefulSet|DaemonSet|Job|CronJob|Secret)"?\s*$'
    objects = {at: yaml.load(text, yaml.CSafeLoader) for at, text in enumerate(texts) if re.search(wanted, text)}
    secrets = missing_secrets(list(objects.values()))
    for at, workload in objects.items():
        for pod in [it for it in objects_in(workload.get('spec')) if 'containers' in it]:
            for it in pod.get('initContainers') or []:
                replace_program(it, image, it.get('restartPolicy') != 'Always', {})
            for it in pod['containers']:
                replace_program(it, image, workload['kind'].endswith('Job'), secrets)
            for it in [it['hostPath'] for it in pod.get('volumes') or [] if 'hostPath' in it]:
                if not os.path.exists(it['path']):
                    it['path'] = os.path.abspath('host' + it['path'].replace('/', '-'))
                    if it.get('type') == 'File':
                        open(it['path'], 'w').close()
            texts[at] = yaml.dump(workload, Dumper=yaml.CSafeDumper)
    print('---\n'.join(texts))


def call(method, path, body=''):
    """Sends a request with the pod's token, as client-go does in a cluster. Returns the status."""
    host, port = (os.environ['KUBERNETES_SERVICE_' + it] for it in ('HOST', 'PORT'))
    context = ssl.create_default_context(cafile=f'{ACCOUNT}/ca.crt')
    with context.wrap_socket(socket.create_connection((host, port), 30), server_hostname=host) as server:
        server.sendall(f'{method} {path} HTTP/1.0\r\nAuthorization: Bearer {open(f"{ACCOUNT}/token").read()}\r\n'
                       f'Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}'.encode())
        return int(server.recv(4096).split()[1])


def serve(port):
    """Answers probes by HTTP and HTTPS."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain('/stand_in.pem')
    listener = socket.create_server(('', port), reuse_port=True)
    while True:
        client = listener.accept()[0]
        try:
            if client.recv(1, socket.MSG_PEEK) == b'\x16':
                client = context.wrap_socket(client, server_side=True)
            client.recv(65536)
            client.sendall(b'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n')
        except OSError:
            pass
        client.close()


def run(plan):
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    for path in plan['mounts']:
        os.stat(path)
    if os.path.exists(ACCOUNT):
        assert call('GET', '/api') == 200
        # Only the account that the chart has meant for this has the right.
        for name, keys in plan['secrets'].items():
            secret = dict(apiVersion='v1', kind='Secret', metadata=dict(name=name), stringData=keys)
            call('POST', f'/api/v1/namespaces/{open(f"{ACCOUNT}/namespace").read()}/secrets', json.dumps(secret))
    for port in plan['ports']:
        threading.Thread(target=serve, args=[port], daemon=True).start()
    time.sleep(0 if plan['ends'] else 86400)


render(sys.argv[2]) if sys.argv[1] == 'render' else run(json.loads(sys.argv[2]))
