//! What the console's pages do in Chromium. Buttons are pressed with the keyboard.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use switchyard_tests::{
    browser::{Browser, Tab},
    harness::{
        console::start,
        manifests::config_map,
        rollouts::{RolloutFixture, fleet, web},
    },
    prerequisites::{Prerequisite, chromium},
};

const APPROVE: &str = "button[value=approve]";

/// Counts in `polls` the requests of a page's script that have been answered.
const COUNT_POLLS: &str = "window.polls = 0;
    const own = fetch;
    window.fetch = (...all) => own(...all).then((response) => (polls++, response));";

async fn is_true(tab: &Tab<'_>, condition: &str) -> bool {
    tab.evaluate(condition).await.unwrap() == json!(true)
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_is_followed_while_it_fails_and_goes_back_and_the_page_stays_as_the_user_has_it() {
    let Some(chromium) = chromium() else { return Prerequisite::Chromium.skip() };
    let browser = Browser::start(&chromium).unwrap();
    let fixture = RolloutFixture::scripted("followed").await;
    let settings = |value| (0..30).map(move |ix| config_map(&format!("settings-{ix}"), value));
    fixture
        .deploy(&(String::from_iter(settings("1")) + &web("1")), "--context a")
        .await
        .ends(0, &[]);
    let (_console, url) = start(&fixture.user, "").await;
    let tab = browser.open(&url.replace("/?", "/runs?")).await.unwrap();

    fixture.user.write("next.yaml", &(String::from_iter(settings("2")) + &web("fails")));
    let line = "switchyard deploy followed -f next.yaml -n followed --context a --atomic --yes";
    let deploying = fixture.user.start(&format!("{line} --timeout 10m")).await;
    tab.until_text("table", "in progress").await.unwrap();
    tab.press("td a").await.unwrap();
    tab.until_text("#waits", "waits for the object to be ready").await.unwrap();
    assert_eq!(tab.text("#verdict").await.unwrap(), "in progress");
    assert!(is_true(&tab, "document.querySelector('.node.info') !== null").await);

    tab.press("#timeline > summary").await.unwrap();
    let in_view = "document.querySelector('#components tr:nth-child(5)')";
    let top = format!("Math.round({in_view}.getBoundingClientRect().top)");
    tab.type_into("#search input", "e").await.unwrap();
    tab.until("location.search === '?q=e' && document.querySelector('output')").await.unwrap();
    tab.evaluate(&format!("{in_view}.scrollIntoView()")).await.unwrap();
    let top_before = tab.evaluate(&top).await.unwrap().as_i64().unwrap();

    fixture.proxies[0].scripted().edit(
        "/apis/apps/v1/namespaces/followed/deployments/web",
        |web| {
            web["status"]["conditions"] = json!([
                {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"},
            ]);
        },
    );
    tab.until_text("#verdict", "failed, rolled back").await.unwrap();

    assert!(tab.text("#failures").await.unwrap().contains("Deployment followed/web"));
    assert!(tab.text("#rollback").await.unwrap().contains("restored"));
    assert_eq!(tab.text("#waits").await.unwrap(), "");
    let top_after = tab.evaluate(&top).await.unwrap().as_i64().unwrap();
    assert!((top_after - top_before).abs() <= 2, "from {top_before} to {top_after}");
    assert!(is_true(&tab, "!document.querySelector('#timeline').open").await);
    assert!(is_true(&tab, "document.activeElement.value === 'e'").await);
    assert_eq!(browser.errors(), [""; 0]);
    deploying.end().await.ends(4, &[]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn approval_is_void_after_a_change_and_the_next_diff_is_only_approved_once_it_was_shown() {
    let Some(chromium) = chromium() else { return Prerequisite::Chromium.skip() };
    let browser = Browser::start(&chromium).unwrap();
    let fixture = RolloutFixture::scripted("approved").await;
    fixture.deploy(&config_map("one", "1"), "--context a,b,c").await.ends(0, &[]);
    let stages = fleet(["", "approval: true", ""], "");
    fixture.roll_out(&config_map("one", "2"), &stages).await.ends(6, &[]);
    let (_console, url) = start(&fixture.user, "--allow-actions").await;
    let tab = browser.open(&url).await.unwrap();
    tab.until_text("#rollouts", "awaiting approval").await.unwrap();
    tab.press("#rollouts td a").await.unwrap();
    tab.until_text("#approval", r#"data.mode "1" "2""#).await.unwrap();
    let page = tab.evaluate("location.href").await.unwrap();
    let other_tab = browser.open(page.as_str().unwrap()).await.unwrap();
    other_tab.until_text("#approval", "Approve stage second").await.unwrap();

    let one = "/api/v1/namespaces/approved/configmaps/one";
    fixture.proxies[1].scripted().edit(one, |object| object["data"]["mode"] = "by hand".into());
    other_tab.press(APPROVE).await.unwrap();
    other_tab.until_text("header", "The approval is void").await.unwrap();
    assert_eq!(fixture.contents().await, ["one=2", "one=by hand", "one=1"]);

    tab.call("Page.bringToFront", json!({})).await.unwrap();
    tab.until_text("#approval", "This diff is out of date").await.unwrap();
    assert!(tab.text("#approval").await.unwrap().contains(r#"data.mode "1" "2""#));
    let button = format!("document.querySelector('{APPROVE}')");
    assert!(is_true(&tab, &format!("{button}.disabled")).await);
    tab.evaluate(&format!("{button}.disabled = false; {button}.click()")).await.unwrap();
    tab.until_text("#outcome", "has another digest").await.unwrap();

    tab.go(page.as_str().unwrap()).await.unwrap();
    tab.until_text("#approval", r#"data.mode "by hand" "2""#).await.unwrap();
    tab.press(APPROVE).await.unwrap();
    tab.until_text("#verdict", "succeeded").await.unwrap();
    assert_eq!(tab.text("#approval").await.unwrap(), "");
    assert_eq!(fixture.contents().await, ["one=2"; 3]);
    assert_eq!(browser.errors(), [""; 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn hidden_tab_asks_for_nothing_and_a_silent_console_shows_within_five_seconds() {
    let Some(chromium) = chromium() else { return Prerequisite::Chromium.skip() };
    let browser = Browser::start(&chromium).unwrap();
    let fixture = RolloutFixture::scripted("cut").await;
    let (mut console, url) = start(&fixture.user, "").await;
    let hidden = browser.open(&url).await.unwrap();
    let shown = browser.open(&url).await.unwrap();
    hidden.until("document.hidden").await.unwrap();
    for tab in [&hidden, &shown] {
        tab.evaluate(COUNT_POLLS).await.unwrap();
    }

    shown.until("polls >= 3").await.unwrap();
    assert_eq!(hidden.evaluate("polls").await.unwrap(), 0);
    shown.until("document.querySelector('#lost').hidden").await.unwrap();

    // The page's own clock goes on by five seconds and then stands, however busy the machine is.
    kill_process(Pid::from_raw(console.pid().cast_signed()).unwrap(), Signal::STOP).unwrap();
    let five_seconds = json!({"policy": "advance", "budget": 5_000});
    shown.call("Emulation.setVirtualTimePolicy", five_seconds).await.unwrap();
    shown.until_text("#lost", "The connection to the console is lost").await.unwrap();
    assert!(shown.text("h1").await.unwrap().contains("What runs where"));

    console.kill().await;
    hidden.call("Page.bringToFront", json!({})).await.unwrap();
    hidden.until_text("#lost", "The connection to the console is lost").await.unwrap();
}
