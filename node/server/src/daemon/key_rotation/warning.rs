//! The warnings about the cluster key that `doctor` shows.

use quorumfence_machine::ControllerId;
use quorumfence_proto::pb;

pub(super) fn stalled(controller: ControllerId, error: &(dyn std::error::Error + 'static)) -> pb::ControllerWarning {
    let causes = std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string);
    pb::ControllerWarning {
        what: format!("{controller} cannot go on with the new cluster key: {}", Vec::from_iter(causes).join(": ")),
        meaning: "Until the rotation has finished, the old key opens secrets in new backups.".into(),
        advice: "Remove the cause; the rotation then goes on by itself.".into(),
    }
}

pub(super) fn outdated_credential(controller: ControllerId) -> pb::ControllerWarning {
    pb::ControllerWarning {
        what: format!("the systemd credential of {controller} holds an earlier cluster key"),
        meaning: "The present key is a plain file in its data directory.".into(),
        advice: "Encrypt that cluster.key as you did the first, restart the controller, and remove the plain file."
            .into(),
    }
}

pub(super) fn missing_history(controller: ControllerId) -> pb::ControllerWarning {
    pb::ControllerWarning {
        what: format!("{controller} has a cluster key that replaced another, and no cluster.key.history"),
        meaning: "Its directory opens no backup from before the rotation, and it may take guests' definitions for \
                  changed ones."
            .into(),
        advice: "Copy that file from another controller or a saved directory, and restart the controller. If no copy \
                 is left anywhere, 'quorumfence cluster-key rotate' begins a new history."
            .into(),
    }
}
