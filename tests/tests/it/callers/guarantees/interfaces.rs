//! The ways to reach the engine, each of which takes the same orders.

use std::{collections::BTreeSet, process::Stdio, sync::Mutex};

use futures::{TryStreamExt as _, stream};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use switchyard_proto::v1::{
    self, ExecuteRequest, ExecuteResponse, PlanRequest, PlanResponse, StartRolloutRequest,
    deploy_response::Part as OfDeploy, execute_request::Part, execute_response::Event,
};
use switchyard_tests::{
    chart::Archive,
    harness::user::User,
    programs::Running,
    sandbox::{Tool, Toolbox},
};
use tokio::{io::AsyncWriteExt as _, process::Command};
use tonic::transport::Channel;

pub(super) const CLUSTERS: [&str; 2] = ["east", "west"];
/// East is the canary, and west needs an approval.
const FLEET: &str = r#"{"clusters": [{"name": "east", "labels": {"ring": "canary"}}, {"name": "west"}],
    "stages": [{"name": "canary", "select": "ring=canary"}, {"name": "prod", "approval": true}]}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interface {
    Command,
    CommandWithExecutor,
    Grpcurl,
    /// A client that calls Plan and Execute. It approves with the tokens of single objects, and
    /// rolls back with a stored plan.
    RustClient,
    Deploy,
}

/// A caller who uses one interface.
pub(super) struct Caller<'a> {
    pub(super) interface: Interface,
    pub(super) planner: &'a Running,
    pub(super) executor: &'a Running,
    /// For the services.
    pub(super) token: &'a str,
    /// For the command without `--executor`.
    pub(super) kubeconfig: &'a str,
    pub(super) namespace: &'a str,
    /// The RPCs that were called, and the parts that were sent in their streams.
    pub(super) used: &'a Mutex<BTreeSet<String>>,
}

#[derive(Clone, Default)]
pub(super) struct Order {
    pub(super) name: String,
    /// `None` undeploys by name.
    pub(super) manifests: Option<String>,
    /// If it is set, `manifests` is the template of a chart, and these are its values.
    pub(super) chart_values: Option<String>,
    pub(super) is_preview: bool,
    pub(super) prunes: bool,
    pub(super) prune_at_most: u32,
    pub(super) has_stages: bool,
    /// The preview that somebody has approved.
    pub(super) approved: Option<Answer>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Answer {
    pub(super) has_succeeded: bool,
    /// The whole output or response.
    pub(super) text: String,
    digest: String,
    tokens: Vec<v1::Expectation>,
    run_id: String,
}

impl Answer {
    fn of(events: Vec<ExecuteResponse>) -> Self {
        let mut answer = Self { text: format!("{events:?}"), ..Self::default() };
        for event in events.into_iter().filter_map(|response| response.event) {
            match event {
                Event::TargetResult(result) if !result.observed.is_empty() => {
                    let Some(v1::target_result::Target::Cluster(cluster)) = result.target else {
                        continue;
                    };
                    let v1::TargetResult { step_id, observed, .. } = result;
                    answer.tokens.push(v1::Expectation { step_id, cluster, observed });
                }
                Event::Summary(summary) => {
                    answer.has_succeeded = summary.verdict() == v1::Verdict::Succeeded;
                    answer.digest = summary.digest;
                    answer.run_id = summary.run_id;
                }
                _ => {}
            }
        }
        answer
    }
}

impl Caller<'_> {
    /// Reports whether the caller passes plans from the planner to the executor.
    pub(super) fn relays_plans(&self) -> bool {
        matches!(self.interface, Interface::Grpcurl | Interface::RustClient)
    }

    pub(super) async fn send(&self, order: &Order) -> Answer {
        match self.interface {
            Interface::Command | Interface::CommandWithExecutor => self.command_for(order).await,
            Interface::Grpcurl | Interface::RustClient => self.relay(order).await,
            Interface::Deploy => self.deploy(order).await,
        }
    }

    /// A rollout that this starts has not succeeded yet: it waits for its approval.
    async fn deploy(&self, order: &Order) -> Answer {
        let request = v1::DeployRequest {
            plan: Some(self.plan_request(order)),
            digest: order.approved.iter().map(|preview| preview.digest.as_str()).collect(),
            ..Default::default()
        };
        let responses: Vec<v1::DeployResponse> =
            match self.call("ExecutorService/Deploy", vec![request]).await {
                Ok(responses) => responses,
                Err(text) => return Answer { text, ..Answer::default() },
            };

        let mut events = Vec::new();
        for response in responses {
            match response.part.unwrap() {
                OfDeploy::Event(event) => events.push(event),
                OfDeploy::Rollout(rollout) => {
                    self.until_it_awaits_approval(rollout.rollout_id).await
                }
                OfDeploy::Problem(problem) => panic!("{problem:?}"),
            }
        }
        Answer::of(events)
    }

    /// Passes on whatever parts of the plan the caller understands.
    async fn relay(&self, order: &Order) -> Answer {
        let mut parts: Vec<ExecuteRequest> = match self.plan(order).await {
            Ok(parts) => parts,
            Err(text) => return Answer { text, ..Answer::default() },
        };
        // The stages are the first message, and no part of the plan.
        parts.drain(..usize::from(order.has_stages));
        let hold = match (&order.approved, self.interface) {
            (None, _) => Vec::new(),
            (Some(preview), Interface::RustClient) => {
                preview.tokens.iter().cloned().map(Part::Expect).collect()
            }
            (Some(preview), _) => {
                vec![Part::Approval(v1::Approval { digest: preview.digest.clone() })]
            }
        };
        parts.splice(1..1, hold.into_iter().map(|part| ExecuteRequest { part: Some(part) }));

        let method = if order.is_preview && self.interface == Interface::Grpcurl {
            "Compare"
        } else {
            "Execute"
        };
        self.run(method, parts).await
    }

    /// Starts the rollout of an order with stages, and waits until it waits for its approval.
    pub(super) async fn roll_out(&self, order: &Order) {
        let parts: Vec<StartRolloutRequest> = self.plan(order).await.unwrap();
        let started: Vec<v1::StartRolloutResponse> =
            self.call("RolloutService/StartRollout", parts).await.unwrap();
        self.until_it_awaits_approval(started[0].rollout.clone().unwrap().rollout_id).await;
    }

    async fn until_it_awaits_approval(&self, rollout_id: String) {
        switchyard_tests::harness::wait::eventually(
            "the rollout to wait for its approval",
            async || {
                let request = v1::GetRolloutRequest { rollout_id: rollout_id.clone() };
                let found: Vec<v1::GetRolloutResponse> =
                    self.call("RolloutService/GetRollout", vec![request]).await.unwrap();
                found[0].rollout.as_ref().unwrap().state() == v1::RolloutState::AwaitingApproval
            },
        )
        .await;
    }

    /// Goes back from the second of two runs to the first, as far as the interface can say that.
    pub(super) async fn go_back(&self, name: &str, first: &Answer, second: &Answer) -> Answer {
        let part = match self.interface {
            Interface::Command | Interface::CommandWithExecutor => {
                return self.command(&format!("rollback {name} --yes"), &Order::default()).await;
            }
            Interface::Grpcurl | Interface::Deploy => Part::FollowUp(v1::FollowUp {
                run_id: second.run_id.clone(),
                action: Some(v1::follow_up::Action::Revert(v1::FollowUpRevert::default())),
            }),
            Interface::RustClient => {
                Part::Stored(v1::StoredPlan { run_id: first.run_id.clone(), ..Default::default() })
            }
        };
        self.run("Execute", vec![ExecuteRequest { part: Some(part) }]).await
    }

    async fn command_for(&self, order: &Order) -> Answer {
        let verb = match &order.manifests {
            None => "undeploy",
            Some(_) if order.chart_values.is_some() => "deploy --chart chart",
            Some(_) if order.is_preview => "diff -f app.yaml",
            Some(_) => "deploy -f app.yaml",
        };
        let mut line = format!("{verb} {}", order.name);
        match &order.approved {
            Some(preview) => line += &format!(" --digest {}", preview.digest),
            None if order.is_preview => {}
            None => line += " --yes",
        }
        if order.prunes {
            line += " --prune";
        }
        if order.prune_at_most > 0 {
            line += &format!(" --prune-at-most {}", order.prune_at_most);
        }
        if order.has_stages {
            line += " --fleet fleet.yaml";
        }
        if order.chart_values.as_ref().is_some_and(|values| !values.is_empty()) {
            line += " --values values.yaml";
        }
        self.command(&line, order).await
    }

    async fn command(&self, line: &str, order: &Order) -> Answer {
        let user = User::new(self.kubeconfig);
        let manifests = order.manifests.as_deref().unwrap_or_default();
        user.write("app.yaml", manifests);
        if let Some(values) = &order.chart_values {
            user.install(Tool::Helm, "helm").await;
            user.chart(&[("templates/app.yaml", manifests)]);
            user.write("values.yaml", values);
        }
        user.write("fleet.yaml", FLEET);
        user.write("token", self.token);
        let server = match self.interface {
            Interface::Command => String::new(),
            _ => format!("--executor {} --token-file token", self.executor.url()),
        };

        let place = format!("--context {} -n {}", CLUSTERS.join(","), self.namespace);
        let finished = user.run(&format!("switchyard {line} {place} {server}")).await;
        assert_ne!(finished.code, 2, "the command line is wrong: {finished:?}");
        let after_flag = finished.out.split_once("--digest ").map_or("", |(_, rest)| rest);
        Answer {
            has_succeeded: finished.code == 0,
            digest: after_flag.split_whitespace().take(1).collect(),
            text: finished.out + &finished.err,
            ..Answer::default()
        }
    }

    fn plan_request(&self, order: &Order) -> PlanRequest {
        let design = match (&order.manifests, &order.chart_values) {
            (Some(text), Some(values)) => {
                let chart = Archive::new("shop").unwrap().file_at("shop/templates/app.yaml", text);
                v1::design::Source::Chart(v1::ChartInput {
                    archive: chart.unwrap().bytes().unwrap(),
                    values: vec![values.clone()],
                    ..Default::default()
                })
            }
            (Some(text), None) => v1::design::Source::Document(text.clone()),
            (None, _) => v1::design::Source::Files(v1::Files::default()),
        };
        let fleet = v1::File { name: "fleet".into(), content: FLEET.into(), ..Default::default() };
        let operation =
            if order.manifests.is_some() { v1::Operation::Deploy } else { v1::Operation::Undeploy };
        PlanRequest {
            name: order.name.clone(),
            design: Some(v1::Design { source: Some(design) }),
            operation: operation.into(),
            dry_run: order.is_preview,
            clusters: CLUSTERS.map(String::from).into(),
            // The Rust client passes on a plan with stages in its decoded form.
            encoded: self.interface == Interface::Grpcurl || !order.has_stages,
            one_plan: true,
            fleet: order.has_stages.then(|| v1::FleetInput {
                source: Some(v1::fleet_input::Source::File(fleet)),
                ..Default::default()
            }),
            options: Some(v1::RunOptions {
                default_namespace: self.namespace.into(),
                prune: if order.prunes { v1::Prune::Delete.into() } else { 0 },
                prune_at_most: order.prune_at_most,
                revertible: order.manifests.is_some() && !order.prunes,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// Returns the responses of the planner as requests of the executor, whose fields have the same
    /// numbers.
    async fn plan<Request: Message + Default>(
        &self,
        order: &Order,
    ) -> Result<Vec<Request>, String> {
        let mut request = self.plan_request(order);
        if order.chart_values.is_some() {
            for cluster in CLUSTERS {
                request.chart_facts.push(self.chart_facts(order, cluster).await?);
            }
        }

        let responses: Vec<PlanResponse> = self.call("PlannerService/Plan", vec![request]).await?;
        let parts = responses.iter().map(|part| Request::decode(&*part.encode_to_vec()));
        Ok(parts.map(Result::unwrap_or_default).collect())
    }

    /// Returns the facts about a cluster, with the result of the only lookup that a chart makes.
    async fn chart_facts(&self, order: &Order, cluster: &str) -> Result<v1::ChartFacts, String> {
        let read = async |lookups| {
            let request = v1::GetChartFactsRequest {
                cluster: cluster.into(),
                name: order.name.clone(),
                namespace: self.namespace.into(),
                lookups,
                ..Default::default()
            };
            let mut responses: Vec<v1::GetChartFactsResponse> =
                self.call("DeploymentService/GetChartFacts", vec![request]).await?;
            Ok::<_, String>(responses.remove(0).facts.unwrap())
        };

        // An upgrade gets the results of the last revision's lookups without asking.
        let mut facts = read(Vec::new()).await?;
        if facts.last.is_none() {
            let lookup = v1::ChartLookup {
                api_version: "v1".into(),
                kind: "ConfigMap".into(),
                namespace: self.namespace.into(),
                name: format!("{}-password", order.name),
            };
            facts.lookups = read(vec![lookup]).await?.lookups;
        }
        Ok(facts)
    }

    async fn run(&self, method: &str, parts: Vec<ExecuteRequest>) -> Answer {
        match self.call(&format!("ExecutorService/{method}"), parts).await {
            Ok(events) => Answer::of(events),
            Err(text) => Answer { text, ..Answer::default() },
        }
    }

    /// Calls a method such as `PlannerService/Plan`. The error is the text of its refusal.
    async fn call<Request: Message + Default + 'static, Response: Message + Default + 'static>(
        &self,
        method: &str,
        requests: Vec<Request>,
    ) -> Result<Vec<Response>, String> {
        let pool = DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap();
        let (service, name) = method.split_once('/').unwrap();
        let service = pool.get_service_by_name(&format!("switchyard.v1.{service}")).unwrap();
        let descriptor = service.methods().find(|method| method.name() == name).unwrap();

        let dynamic_requests: Vec<_> =
            requests.iter().map(|request| to_dynamic(descriptor.input(), request)).collect();
        self.note_use(method, &dynamic_requests);

        let server = if method.starts_with("Planner") { self.planner } else { self.executor };
        if self.interface != Interface::Grpcurl {
            let responses = self.by_tonic(server, method, requests).await;
            return responses.map_err(|status| format!("{status:?}"));
        }

        let responses =
            self.by_grpcurl(server, method, &dynamic_requests, descriptor.output()).await?;
        Ok(responses.iter().map(|response| response.transcode_to().unwrap()).collect())
    }

    fn note_use(&self, method: &str, requests: &[DynamicMessage]) {
        let mut used = self.used.lock().unwrap();
        used.insert(method.to_owned());
        for (field, _) in requests.iter().flat_map(DynamicMessage::fields) {
            used.insert(format!("{}.{}", field.parent_message().name(), field.name()));
        }
    }

    async fn by_tonic<Request: Message + 'static, Response: Message + Default + 'static>(
        &self,
        server: &Running,
        method: &str,
        requests: Vec<Request>,
    ) -> Result<Vec<Response>, tonic::Status> {
        let channel = Channel::from_shared(server.url()).unwrap().connect().await.unwrap();
        let mut client = tonic::client::Grpc::new(channel);
        client.ready().await.unwrap();

        let mut request = tonic::Request::new(stream::iter(requests));
        let header = format!("Bearer {}", self.token).parse().unwrap();
        request.metadata_mut().insert("authorization", header);
        let path = format!("/switchyard.v1.{method}").parse().unwrap();
        let codec = tonic_prost::ProstCodec::default();
        client.streaming(request, path, codec).await?.into_inner().try_collect().await
    }

    async fn by_grpcurl(
        &self,
        server: &Running,
        method: &str,
        requests: &[DynamicMessage],
        response: MessageDescriptor,
    ) -> Result<Vec<DynamicMessage>, String> {
        let tools = Toolbox::get(&[Tool::Grpcurl]).await.unwrap();
        let mut child = Command::new(tools.path(Tool::Grpcurl).unwrap())
            .args([
                "-plaintext",
                "-expand-headers",
                "-H",
                "authorization: Bearer ${TOKEN}",
                "-d",
                "@",
            ])
            .args([server.address().to_string(), format!("switchyard.v1.{method}")])
            .env("TOKEN", self.token)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let input: String =
            requests.iter().map(|request| serde_json::to_string(request).unwrap()).collect();
        child.stdin.take().unwrap().write_all(input.as_bytes()).await.unwrap();

        let output = child.wait_with_output().await.unwrap();
        if !output.status.success() {
            return Err(String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
        }
        let values =
            serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
        Ok(values
            .map(|value| DynamicMessage::deserialize(response.clone(), value.unwrap()).unwrap())
            .collect())
    }
}

fn to_dynamic(descriptor: MessageDescriptor, message: &impl Message) -> DynamicMessage {
    DynamicMessage::decode(descriptor, &*message.encode_to_vec()).unwrap()
}
