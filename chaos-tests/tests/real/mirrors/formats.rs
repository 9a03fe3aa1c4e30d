//! Compose files and StatefulSets that ask for copies.

use std::fs;

use anyhow::Result;

use super::{SLOW_BOXES, Site};

const STACK: &str = "
services:
  db:
    image: app:1
    command: /bin/app
    volumes: ['data:/data', '${ACKS}:/acks']
    x-swarm-scratch: [/acks]
volumes:
  data:
    driver_opts: {copies: 2, size: 64m}
";

const STATEFUL_SET: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: app:1
        command: [/bin/app]
        volumeMounts: [{name: data, mountPath: /data}, {name: acks, mountPath: /acks}]
      volumes: [{name: acks, hostPath: {path: ACKS}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: mirrored, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
";

#[test(needs(SLOW_BOXES))]
async fn a_stack_fails_over_and_a_deploy_undoes_no_growth() -> Result<()> {
    let mut site = Site::empty(2).await?;
    fs::write(site.cluster.scratch().join("shop.yaml"), STACK)?;
    let deploy = "ACKS=$PWD/acks swarm stack deploy -c shop.yaml shop";
    site.run(deploy).await?;
    site.run(&format!("swarm volume update --size 96m shop_data; {deploy}")).await?;
    assert_eq!(
        site.run("swarm volume inspect --format {{.Spec.Mirror.Size}} shop_data").await?,
        "100663296"
    );
    let primary = site.mirrored("shop_data", 2).await?;
    site.writes().await?;
    site.cut_power(&[primary])?;
    site.verify_in("shop_db").await
}

#[test(needs(SLOW_BOXES))]
async fn a_stateful_set_fails_over() -> Result<()> {
    let mut site = Site::empty(2).await?;
    let acks = site.cluster.scratch().join("acks");
    fs::write(
        site.cluster.scratch().join("db.yaml"),
        STATEFUL_SET.replace("ACKS", &acks.to_string_lossy()),
    )?;
    site.run("swarm apply -f db.yaml 2>&1 | tee said; ! grep -i 'class\\|reserves' said").await?;
    let primary = site.mirrored(&site.run("swarm volume ls -q").await?, 2).await?;
    site.writes().await?;
    site.cut_power(&[primary])?;
    site.verify_in(&site.run("swarm service ls --stale -q").await?).await
}

#[test(needs(SLOW_BOXES))]
async fn a_claim_shows_the_size_of_its_copies_after_a_smaller_request() -> Result<()> {
    let site = Site::empty(2).await?;
    let apply = |size| {
        let spec =
            format!("{{storageClassName: mirrored, resources: {{requests: {{storage: {size}}}}}}}");
        let claim = format!(
            "{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: data}}, spec: {spec}}}"
        );
        format!("echo '{claim}' | swarm apply -f -")
    };
    site.run(&apply("64Mi")).await?;
    site.run("mkdir files; tar -C files -cf files.tar .; swarm volume import data files.tar")
        .await?;
    site.mirrored("data", 2).await?;
    site.run(&apply("32Mi")).await?;
    site.run("swarm kubeconfig >config").await?;
    for kind in ["persistentvolumeclaims", "persistentvolumes"] {
        let list = site
            .run(&format!("curl -sf --unix-socket n0/kube.sock localhost/api/v1/{kind}"))
            .await?;
        assert!(list.contains(r#""capacity":{"storage":"64Mi"}"#), "{list}");
    }
    Ok(())
}
