// Short names for the schemas that many screens use.
import type { Api } from "./client";

export type Node = Api["NodeEntry"];
export type Spec = Api["ServiceSpec"];
export type ClusterEvent = Api["EventEntry"];
export interface Service {
  ID: string;
  Name: string;
  Namespace: string;
  Version: number;
  Stack?: string | null;
  Set?: string | null;
  Resource?: string | null;
  Standalone: boolean;
  Image?: string | null;
  Mode: string;
  Ready: number;
  Desired: number;
  Updated: number;
  Restarts: number;
  UpdateStatus?: Api["UpdateStatus"] | null;
  RunStatus?: Api["RunEntry"] | null;
  NextRunAt?: string | null;
  Ports: Api["Port"][];
  Uses: string[];
  Progress?: Api["ProgressEntry"] | null;
}
export interface Task {
  ID: string;
  Name: string;
  Service: string;
  Node?: string | null;
  State: Api["ObservedState"];
  Ready: boolean;
  Current: boolean;
}
export interface Summary {
  Quorum: boolean;
  Services: Service[];
  Tasks: Task[];
  Nodes: { ID: string; Reserved: Api["Resources"] }[];
}
export interface Rights {
  Subject: string;
  Admin: boolean;
  Worker: boolean;
  ExpiresAt?: string | null;
  Cluster: string[];
  Namespaces: Record<string, string[]>;
}
export interface Session {
  Token?: string | null;
  Reason: string;
}
export interface Deployment {
  Format: "compose" | "kubernetes" | "native";
  Name?: string | null;
  Errors: { Line?: number | null; Message: string }[];
  Result?: Api["ApplyAnswer"] | null;
}
export interface Finding {
  Check: string;
  Verdict: "Ok" | "Warn" | "Bad";
  Found: string;
  Fix: string;
}
export interface VolumeSizes {
  Sizes: { ID: string; NodeID: string; Bytes: number }[];
  Missing: string[];
}
type N = number | null;
export interface Usage {
  Nodes: {
    NodeID: string;
    CPUMilli?: N;
    CPUTotalMilli?: N;
    Memory?: N;
    MemoryTotal?: N;
    Disk?: N;
    DiskTotal?: N;
    Celsius?: N;
  }[];
  Tasks: { ID: string; ServiceID: string; CPUMilli: number; Memory: number }[];
}
export interface History {
  Start: number;
  Step: number;
  Points: number;
  Series: { ServiceID?: string | null; NodeID?: string | null; Metric: string; Mean: N[]; Max: N[] }[];
  Missing: { Hostname: string }[];
}
export type Target = { Service: string } | { Node: string } | "Cluster";
export interface Alert {
  ID: string;
  State: "pending" | "firing" | "recovering" | "resolved";
  Severity: "critical" | "warning";
  Since?: string | null;
  EndedAt?: string | null;
  SilencedUntil?: string | null;
  Problem: {
    Rule: string;
    Target: Target;
    Name: string;
    Namespace?: string | null;
    Summary: string;
    Cause: string;
    LastLine?: string | null;
    NextStep: string;
    Command: string;
    CausedBy?: Target | null;
  };
}
export interface Silence {
  Name: string;
  Silence: { Target: Target; Rule?: string | null; Until: string; Comment: string; By: string };
}
export interface Channel {
  Name: string;
  Kind: string;
  Host: string;
  Waiting: number;
  DeliveredAt?: string | null;
  Error: string;
}
export interface Sink {
  ID: string;
  Name: string;
  Format: string;
  Address: string;
  Nodes: {
    Hostname: string;
    Status?: null | {
      ShippedLines: number;
      LostLines: number;
      LagMs: number;
      FailingSince?: string | null;
      LastError?: string | null;
    };
  }[];
}
export type Volume = Api["Volume"] & {
  Status?: { Nodes: Api["Place"][]; Services: string[]; Removing: boolean; Lost?: boolean };
};
export type Network = Api["Network"] & { Addresses?: { Subnet: string } };
export type Planned = object;
