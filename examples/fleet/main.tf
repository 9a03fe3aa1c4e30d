# Labels a site and deploys a fleet. KUBE_CONFIG_PATH names the hub's kubeconfig. See docs/reference/fleet-kinds.md.
terraform {
  required_providers {
    kubernetes = { source = "hashicorp/kubernetes" }
  }
}

variable "soak" {
  default = "10m"
}

resource "kubernetes_labels" "berlin" {
  api_version = "swarm/v1"
  kind        = "Site"
  metadata { name = "berlin-7" }
  labels = { kind = "store", region = "de" }
}

resource "kubernetes_manifest" "pos" {
  depends_on = [kubernetes_labels.berlin]
  manifest = {
    apiVersion = "swarm/v1"
    kind       = "Fleet"
    metadata   = { name = "pos", namespace = "default" }
    spec = {
      sites = "kind==store"
      waves = ["1", "10%", "100%"]
      soak  = var.soak
      files = { "compose.yaml" = file("${path.module}/compose.yaml") }
    }
  }
  wait {
    condition {
      type   = "Ready"
      status = "True"
    }
  }
}
