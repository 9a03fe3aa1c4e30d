//! Sends the logs of one node to log sinks. It does not know the cluster.
