// Short names for the schemas that many screens use.
import type { Api } from "./client";

export type Alert = Api["AlertEntry"];
export type Channel = Api["ChannelEntry"];
export type ClusterEvent = Api["EventEntry"];
export type Copy = Api["RestorePoint"];
export type Deployment = Api["Deployed"];
export type Finding = Api["Finding"];
export type Fleet = Api["FleetEntry"];
export type History = Api["UsageHistory"];
export type Network = Api["Network"];
export type Node = Api["NodeEntry"];
export type Planned = Api["Planned"];
export type Rights = Api["CallerRights"];
export type Service = Api["ServiceSummary"];
export type Session = Api["SignedIn"];
export type Silence = Api["SilenceEntry"];
export type Sink = Api["LogSinkEntry"];
export type Site = Api["SiteEntry"];
export type Spec = Api["ServiceSpec"];
export type Summary = Api["Summary"];
export type Target = Api["AlertTarget"];
export type Task = Api["TaskSummary"];
export type Transfer = Api["TransferStatus"];
export type Usage = Api["UsageReport"];
export type Volume = Api["Volume"];
export type VolumeSizes = Api["VolumeSizes"];
