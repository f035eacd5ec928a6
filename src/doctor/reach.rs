//! Reports the settings of an upgraded cluster that keep an opt-out from other brands and devices.

use refrain_proto::v1::NamespaceSettings;

use crate::{Finding, Severity, TypeReport};

impl TypeReport {
    /// Suggests the settings that a new family or namespace would have.
    pub fn reach_findings(&self) -> Vec<Finding> {
        let listed = &self.namespaces;
        let mut findings = Vec::new();
        for (name, settings) in listed.namespaces.iter().zip(&listed.settings) {
            if settings.family_purposes.is_empty()
                && listed.settings.iter().any(|child| child.parent == *name)
            {
                let purposes = settings.gpc_purposes.join(",");
                findings.push((Severity::Fix, format!(
                    "an opt-out of sale in one child of namespace {name} does not reach the others: \
                     run `refrain namespace configure {name} --family-purposes {purposes}`, or \
                     pass `none` if they are separate businesses"
                )));
            }
            // The state does not record whether somebody chose this value.
            if !settings.devices_inherit() && self.has_unlinked_devices(name, settings) {
                findings.push((Severity::Note, format!(
                    "in namespace {name}, a person's opt-out of sale does not reach their devices: \
                     run `refrain namespace configure {name} --devices-inherit true`"
                )));
            }
        }
        if listed.spreading {
            let text = "a background scan is still announcing the effects of a change of settings";
            findings.push((Severity::Note, text.to_owned()));
        }
        findings
    }

    fn has_unlinked_devices(&self, namespace: &str, settings: &NamespaceSettings) -> bool {
        let rows = self.services.written_types.iter().filter(|row| row.namespace == namespace);
        rows.flat_map(|row| &row.types).any(|name| {
            matches!(&**name, "device" | "ctv") && !settings.linked_types.contains(name)
        })
    }
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::{ListNamespacesResponse, ListServicesResponse, WrittenTypes};

    use super::*;

    #[test]
    fn upgraded_family_gets_both_suggestions_until_it_is_configured() {
        for (family_purposes, devices_inherit, count) in
            [(vec![], Some(false), 2), (vec!["none".to_owned()], Some(true), 0)]
        {
            let parent =
                NamespaceSettings { family_purposes, devices_inherit, ..Default::default() };
            let child = NamespaceSettings { parent: "company".into(), ..Default::default() };
            let written = WrittenTypes {
                namespace: "company".into(),
                types: vec!["ctv".into()],
                ..Default::default()
            };
            let report = TypeReport {
                services: ListServicesResponse {
                    written_types: vec![written],
                    ..Default::default()
                },
                namespaces: ListNamespacesResponse {
                    namespaces: vec!["company".into(), "brand".into()],
                    settings: vec![parent, child],
                    ..Default::default()
                },
            };
            assert_eq!(report.reach_findings().len(), count);
        }
    }
}
