# The example of `swarm dev --sites`. Change the greeting, and deploy the file again.
Services:
  - Name: pos
    Mode: { Replicated: { Replicas: 2 } }
    TaskTemplate:
      StopGraceMs: 2000
      Runtime:
        Process:
          Command: [/bin/sh, -c, 'while :; do echo "hello from ${site.name} in ${site.labels.region}"; sleep 2; done']
