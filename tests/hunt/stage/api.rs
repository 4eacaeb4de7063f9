//! Calls the API as the manual tells a service to: with a request ID and an age. It repeats the
//! request after the server was lost.

mod messages;

use std::{fs, pin::pin, time::Instant};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_proto::v1::{
    CancelRequestRequest, ClusterAccess, DeployRequest, ExecuteRequest, ExecuteResponse,
    ListDeploymentsRequest, PlanRequest, Start, deploy_response, execute_request, plan_response,
};
use switchyard_tests::{
    chart::Archive,
    client::{self, Client},
};
use tokio::time::timeout;
use tonic::Status;
use tonic_types::StatusExt as _;
use uuid::Uuid;

use self::messages::{from_json, to_json};
use super::{LONGEST_RUN, Mode, Signals, Stage};
use crate::{
    history::{Event, Interface, Operation, Request, checkout::Format},
    report::{Ending, Report},
};

/// The beginning of the line that calls a method.
const GRPCURL: &str = r#"grpcurl -plaintext -H "authorization: Bearer $TOKEN" -d @ localhost:7002"#;

/// One request, which can be sent several times.
struct Call<'a> {
    stage: &'a Stage<'a>,
    request: &'a Request,
    mode: Mode,
    id: String,
    made: Instant,
}

/// The responses to one call.
#[derive(Default)]
struct Responses {
    events: Vec<Value>,
    error: Option<Status>,
}

impl Stage<'_> {
    pub(super) async fn call_api(
        &self,
        request: &Request,
        mode: Mode,
        signals: &Signals,
    ) -> anyhow::Result<Report> {
        let replica = self.next_replica();
        let client = self.client(request.job.account, replica).await?;
        // Without a store, only the request's own server can stop it.
        let client_for_cancel = match request.event() {
            Some(Event::Cancel) if self.setup.has_store => {
                self.client(request.job.account, self.next_replica()).await?
            }
            _ => client.clone(),
        };

        let id = Uuid::new_v4().to_string();
        let call = Call { stage: self, request, mode, id, made: Instant::now() };
        let mut responses = Responses::default();
        tokio::select! {
            ended = timeout(LONGEST_RUN, call.send(&client, &mut responses)) => match ended {
                Ok(sent) => return sent.map(|()| responses.report()),
                Err(_) => return Ok(Report { ending: Ending::Crashed, ..responses.report() }),
            },
            () = signals.kill.cancelled() => self.servers.kill(replica),
            status = call.cancel_on(signals, &client_for_cancel) => return Err(status.into()),
        }
        call.repeat().await
    }
}

impl Call<'_> {
    /// Repeats the request on another server, once the lock of the killed server has expired.
    async fn repeat(&self) -> anyhow::Result<Report> {
        self.stage.outwait_lock().await;
        let client = self.stage.client(self.request.job.account, self.stage.next_replica()).await?;
        let mut responses = Responses::default();

        let Ok(sent) = timeout(LONGEST_RUN, self.send(&client, &mut responses)).await else {
            return Ok(Report { ending: Ending::Crashed, ..responses.report() });
        };
        sent?;

        // A refusal says nothing about the first call.
        let mut report = responses.report();
        if report.ending == Ending::Refused {
            report.ending = Ending::Unknown;
        }
        Ok(report)
    }

    /// Cancels the request when the user does. Returns only if the cancel fails.
    async fn cancel_on(&self, signals: &Signals, client: &Client) -> Status {
        signals.cancel.cancelled().await;

        let cancel = CancelRequestRequest { request_id: self.id.clone(), ..Default::default() };
        match client.executor().cancel_request(cancel).await {
            Ok(_) => std::future::pending().await,
            Err(status) => status,
        }
    }

    async fn send(&self, client: &Client, responses: &mut Responses) -> anyhow::Result<()> {
        let received = match (self.request.operation, self.request.interface) {
            (Operation::Rollback(Some(number)), Interface::PlanAndExecute) => {
                let parts = self.stored_plan(client, number).await?;
                self.execute(client, parts, responses).await
            }
            (Operation::Rollback(number), _) => {
                self.deploy(client, self.named("rollback", number)?, responses).await
            }
            (Operation::Repair, _) => {
                self.deploy(client, self.named("repair", None)?, responses).await
            }
            (_, Interface::Deploy) => {
                let plan = Some(self.plan_request("{plan: .}", "ExecutorService/Deploy")?);
                self.deploy(client, DeployRequest { plan, ..Default::default() }, responses).await
            }
            _ => {
                let methods = format!(
                    "PlannerService/Plan \\\n  | {GRPCURL} switchyard.v1.ExecutorService/Execute"
                );
                let parts = plan(client, self.plan_request(".", &methods)?).await;
                self.execute(client, parts, responses).await
            }
        };

        responses.error = received.err();
        Ok(())
    }

    /// Returns the request of Plan, and adds the line to the transcript that sends it.
    fn plan_request(&self, wrapper: &str, method: &str) -> anyhow::Result<PlanRequest> {
        let mut request = messages::plan_request(self.request, self.mode, self.stage.clusters());
        let mut jq = format!("jq -n '{request} | {wrapper}'");

        let format = self.request.job.checkout.format;
        if let (Operation::Deploy, Format::Chart { has_values }) = (self.request.operation, format)
        {
            let (folder, values) = self.stage.chart_paths(&self.request.job)?;
            let home = self.stage.folder.path();
            let mut fields = ".design.chart.archive = $chart".to_owned();
            if has_values {
                fields += " | .design.chart.values = [$values]";
            }
            jq = format!(
                "jq -n --arg chart \"$(tar -czC {folder}/.. {} | base64 -w0)\" --rawfile values \
                 {values} '{request} | {fields} | {wrapper}'",
                self.request.job.name()
            );

            let archive = STANDARD.encode(Archive::of_folder(&home.join(folder))?);
            let values = has_values.then(|| fs::read_to_string(home.join(values))).transpose()?;
            request["design"]["chart"] =
                json!({"archive": archive, "values": Vec::from_iter(values)});
        } else if self.request.operation == Operation::Deploy {
            let file = self.stage.input_file(&self.request.job)?;
            jq = format!(
                "jq -n --rawfile file {file} '{request} | .design.document = $file | {wrapper}'"
            );
            let document = fs::read_to_string(self.stage.folder.path().join(file))?;
            request["design"]["document"] = json!(document);
        }

        self.note(&format!("{jq} \\\n  | {GRPCURL} switchyard.v1.{method}"));
        from_json("PlanRequest", &request)
    }

    /// Returns the request of Deploy whose `operation` names the deployment.
    fn named(&self, operation: &str, revision: Option<u32>) -> anyhow::Result<DeployRequest> {
        let job = &self.request.job;
        let mut stored = messages::stored_plan(self.request, self.mode);
        stored["deployment"] = json!({
            "name": job.name(),
            "namespace": job.namespace(),
            "clusters": self.stage.clusters(),
            "revision": revision.unwrap_or_default(),
        });

        let request = json!({operation: stored});
        self.note(&format!(
            "echo '{request}' \\\n  | {GRPCURL} switchyard.v1.ExecutorService/Deploy"
        ));
        from_json("DeployRequest", &request)
    }

    /// Returns the part of Execute that names a revision on the clusters.
    async fn stored_plan(
        &self,
        client: &Client,
        number: u32,
    ) -> anyhow::Result<Result<Vec<execute_request::Part>, Status>> {
        let job = &self.request.job;
        let clusters = self.stage.clusters();
        let filter =
            json!({"clusters": clusters, "name": job.name(), "namespace": job.namespace()});
        let request = ListDeploymentsRequest {
            access: self.access(),
            ..from_json("ListDeploymentsRequest", &json!({"filter": filter}))?
        };

        let listed = match client.deployments().list_deployments(request).await {
            Ok(listed) => listed.into_inner().try_collect::<Vec<_>>().await,
            Err(status) => Err(status),
        };
        let found = listed.map(|listed| listed.into_iter().find_map(|item| item.deployment));
        // Execute refuses the empty deployment that stands for a missing one.
        let deployment = match found {
            Ok(deployment) => deployment.unwrap_or_default(),
            Err(status) => return Ok(Err(status)),
        };

        let mut stored = messages::stored_plan(self.request, self.mode);
        stored["isRollback"] = json!(true);
        stored["revision"] = json!({
            "designId": deployment.design_id,
            "namespace": deployment.namespace,
            "number": number,
            "clusters": clusters,
        });
        let part = json!({"stored": stored});
        self.note(&format!(
            "echo '{part}' \\\n  | {GRPCURL} switchyard.v1.ExecutorService/Execute"
        ));

        let part: ExecuteRequest = from_json("ExecuteRequest", &part)?;
        Ok(Ok(part.part.into_iter().collect()))
    }

    async fn deploy(
        &self,
        client: &Client,
        operation: DeployRequest,
        responses: &mut Responses,
    ) -> Result<(), Status> {
        let request = DeployRequest {
            access: self.access(),
            request_id: self.id.clone(),
            age: self.made.elapsed().try_into().ok(),
            ..operation
        };

        let parts = client.executor().deploy(request).await?.into_inner();
        let events = parts.try_filter_map(|response| async move {
            match response.part {
                Some(deploy_response::Part::Event(event)) => Ok(Some(event)),
                _ => Ok(None),
            }
        });
        responses.read(events).await
    }

    async fn execute(
        &self,
        client: &Client,
        plan: Result<Vec<execute_request::Part>, Status>,
        responses: &mut Responses,
    ) -> Result<(), Status> {
        let start = Start {
            request_id: self.id.clone(),
            age: self.made.elapsed().try_into().ok(),
            ..Start::default()
        };

        let mut parts = vec![execute_request::Part::Start(start)];
        parts.extend(self.access().into_iter().map(execute_request::Part::Cluster));
        parts.extend(plan?);

        let requests: Vec<_> =
            parts.into_iter().map(|part| ExecuteRequest { part: Some(part) }).collect();
        let events = client.executor().execute(stream::iter(requests)).await?.into_inner();
        responses.read(events).await
    }

    /// Returns the caller's kubeconfigs, or nothing if the server impersonates the caller.
    fn access(&self) -> Vec<ClusterAccess> {
        if self.stage.setup.impersonates {
            return Vec::new();
        }

        let kubeconfigs = &self.stage.credentials[&self.request.job.account].kubeconfigs;
        let named = self.stage.clusters().iter().zip(kubeconfigs);
        named.map(|(name, kubeconfig)| client::kubeconfig(name, kubeconfig.to_string())).collect()
    }

    fn note(&self, line: &str) {
        let account = self.request.job.account;
        let access = if self.stage.setup.impersonates { "" } else { ", and sent its kubeconfig" };
        let transcript = &self.stage.transcript;

        transcript.command(&format!("TOKEN=$(cat {account}.token)"));
        transcript.command(line);
        transcript.comment(&format!("The caller used the request ID {}{access}.", self.id));
    }
}

async fn plan(client: &Client, request: PlanRequest) -> Result<Vec<execute_request::Part>, Status> {
    let request = PlanRequest { encoded: true, ..request };
    let responses: Vec<_> =
        client.planner().plan(request).await?.into_inner().try_collect().await?;

    let parts = responses.into_iter().filter_map(|response| match response.part {
        Some(plan_response::Part::Encoded(part)) => Some(execute_request::Part::Encoded(part)),
        _ => None,
    });
    Ok(parts.collect())
}

impl Responses {
    async fn read(
        &mut self,
        events: impl Stream<Item = Result<ExecuteResponse, Status>>,
    ) -> Result<(), Status> {
        let mut events = pin!(events);
        while let Some(event) = events.next().await {
            self.events.push(to_json("ExecuteResponse", &event?));
        }
        Ok(())
    }

    fn report(&self) -> Report {
        let mut summaries = self.events.iter().map(|event| &event["summary"]);
        let summary = summaries.find(|summary| summary["complete"] == true);
        let refusal = self.error.as_ref().and_then(Status::get_details_error_info);

        let ending = match summary {
            Some(summary) if summary["verdict"] == "VERDICT_SUCCEEDED" => Ending::Succeeded,
            Some(summary) if summary["state"] == "DEPLOYMENT_STATE_UNKNOWN" => Ending::Unknown,
            Some(_) => Ending::Failed,
            None if self.events.is_empty() && refusal.is_some() => Ending::Refused,
            None => Ending::Unknown,
        };

        let mut lines: Vec<_> = self.events.iter().map(Value::to_string).collect();
        if let Some(status) = &self.error {
            let reason = refusal.map(|refusal| refusal.reason);
            let details = format!("{:?}", status.get_error_details());
            let failure = status.get_details_precondition_failure();
            let violations = failure.into_iter().flat_map(|failure| failure.violations);
            let descriptions: Vec<_> = violations.map(|violation| violation.description).collect();

            let error = json!({
                "reason": reason,
                "message": status.message(),
                "description": descriptions,
                "details": details,
            });
            lines.push(json!({"error": error}).to_string());
        }
        Report::new(ending, lines.join("\n"))
    }
}
