# Resources with no settings and with many. Against dockerd 20.10, the second plan is empty.
terraform {
  required_providers {
    docker = { source = "kreuzwerker/docker" }
  }
}

resource "docker_service" "plain" {
  name = "plain"
  task_spec {
    container_spec {
      image = "nginx:1.27"
    }
  }
}

resource "docker_network" "inner" {
  name     = "inner"
  internal = true
  labels {
    label = "a"
    value = "b"
  }
  ipam_config {
    subnet  = "10.91.0.0/24"
    gateway = "10.91.0.1"
  }
}

resource "docker_network" "plain" {
  name = "plain"
}

resource "docker_service" "rich" {
  name = "rich"
  labels {
    label = "a"
    value = "b"
  }
  task_spec {
    container_spec {
      image             = "nginx:1.27"
      command           = ["/bin/sleep"]
      args              = ["999"]
      hostname          = "h"
      user              = "0"
      dir               = "/tmp"
      read_only         = true
      cap_add           = ["NET_ADMIN"]
      cap_drop          = ["MKNOD"]
      stop_signal       = "SIGKILL"
      stop_grace_period = "30s"
      sysctl            = { "net.core.somaxconn" = "512" }
      hosts {
        host = "a"
        ip   = "192.0.2.1"
      }
      dns_config {
        nameservers = ["10.66.0.2"]
        search      = ["example.org"]
      }
      mounts {
        type   = "tmpfs"
        target = "/t"
        tmpfs_options {
          size_bytes = 1048576
        }
      }
      mounts {
        type      = "bind"
        source    = "/etc"
        target    = "/e"
        read_only = true
        bind_options {
          propagation = "rprivate"
        }
      }
    }
    resources {
      reservation {
        nano_cpus = 1500000
      }
    }
    placement {
      constraints  = ["node.role == manager"]
      max_replicas = 2
    }
    log_driver {
      name    = "json-file"
      options = { max-size = "10m" }
    }
  }
  mode {
    global = true
  }
  rollback_config {
    parallelism       = 2
    delay             = "1s"
    max_failure_ratio = "0.5"
  }
  endpoint_spec {
    ports {
      name           = "x"
      target_port    = 81
      published_port = 8181
      publish_mode   = "host"
    }
    ports {
      target_port = 82
    }
  }
}

resource "docker_container" "solo" {
  name    = "solo"
  image   = "nginx:1.27"
  restart = "unless-stopped"
  env     = ["A=1"]
  ports {
    internal = 80
    external = 8090
  }
  networks_advanced {
    name = docker_network.plain.name
  }
}
