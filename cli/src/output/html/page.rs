//! What all pages have in common. A page is either a file, which has everything and filters in the
//! browser, or a page of the console, which has a part of each long list.

use askama::Template;

use super::address::Address;
use crate::output::picture::visible;

/// A page without its frame.
pub(crate) struct Page {
    pub(crate) title: String,
    pub(crate) body: String,
}

/// What a page needs to be one of the console.
#[derive(Clone, Copy)]
pub(crate) struct Live<'a> {
    pub(crate) address: &'a Address,
    /// The URL of Jaeger's pages, without a slash at its end.
    pub(crate) jaeger: Option<&'a str>,
}

/// A name and its value, as listed below a heading.
pub(crate) type Fact = (&'static str, String);

pub(crate) struct Link {
    pub(crate) text: &'static str,
    pub(crate) url: String,
}

/// The items of a list that a page shows.
pub(crate) struct Paged<T> {
    pub(crate) items: Vec<T>,
    /// The length of the whole list.
    pub(crate) total: usize,
    /// The number of items before `items`.
    pub(crate) skipped: usize,
    pub(crate) previous: Option<Address>,
    pub(crate) next: Option<Address>,
}

/// The words of a filter. A text matches if it has all of them, in any case.
pub(crate) struct Words(Vec<String>);

#[derive(Template)]
#[template(path = "file.html")]
struct File<'a> {
    /// Marks the page's own style and script; its Content-Security-Policy allows nothing else.
    nonce: String,
    page: &'a Page,
}

impl Page {
    pub(crate) fn new(title: &str, body: &impl Template) -> Result<Self, askama::Error> {
        Ok(Self { title: visible(title, &[]), body: visible(&body.render()?, &['\n', '\t']) })
    }

    /// Returns the page as a document that needs no other file and no network.
    pub(crate) fn file(&self) -> Result<String, askama::Error> {
        File { nonce: uuid::Uuid::new_v4().simple().to_string(), page: self }.render()
    }
}

impl Link {
    pub(crate) fn new(text: &'static str, address: &Address) -> Self {
        Self { text, url: address.to_string() }
    }
}

impl Live<'_> {
    pub(crate) fn words(&self) -> Words {
        Words::of(self.address.get("q"))
    }

    pub(crate) fn link_to_trace(&self, trace_id: &str) -> Option<Link> {
        let is_an_id = trace_id.len() == 32 && trace_id.bytes().all(|c| c.is_ascii_hexdigit());
        if !is_an_id {
            return None;
        }
        Some(Link { text: "Trace in Jaeger", url: format!("{}/trace/{trace_id}", self.jaeger?) })
    }
}

impl<T> Paged<T> {
    /// Returns all items for a file. For the console, returns the `size` items of the page whose
    /// number the address has in `parameter`.
    pub(crate) fn of(mut items: Vec<T>, live: Option<Live>, parameter: &str, size: usize) -> Self {
        let total = items.len();
        let Some(Live { address, .. }) = live else {
            return Self { items, total, skipped: 0, previous: None, next: None };
        };

        // A list can shrink while somebody is on its last page.
        let last = total.div_ceil(size).max(1);
        let number = address.get(parameter).parse().unwrap_or(1).clamp(1, last);
        let skipped = (number - 1) * size;
        items.truncate(skipped + size);
        items.drain(..skipped);

        let address_of = |number: usize| {
            if (1..=last).contains(&number) {
                Some(address.with(parameter, &number.to_string()))
            } else {
                None
            }
        };
        Self {
            items,
            total,
            skipped,
            previous: address_of(number - 1),
            next: address_of(number + 1),
        }
    }

    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> Paged<U> {
        let Self { items, total, skipped, previous, next } = self;
        Paged { items: items.into_iter().map(convert).collect(), total, skipped, previous, next }
    }
}

impl Words {
    pub(crate) fn of(filter: &str) -> Self {
        Self(filter.split_whitespace().map(str::to_lowercase).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reports whether each word is in one of the texts.
    pub(crate) fn are_in<T: AsRef<str>>(&self, texts: impl IntoIterator<Item = T>) -> bool {
        let mut missing: Vec<_> = self.0.iter().collect();
        for text in texts {
            if missing.is_empty() {
                break;
            }
            let text = text.as_ref().to_lowercase();
            missing.retain(|word| !text.contains(*word));
        }
        missing.is_empty()
    }
}

/// Returns the facts that have a value.
pub(crate) fn known(facts: impl IntoIterator<Item = Fact>) -> Vec<Fact> {
    facts.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn page_at(address: &Address, total: usize, size: usize) -> Paged<usize> {
        Paged::of((0..total).collect(), Some(Live { address, jaeger: None }), "page", size)
    }

    proptest! {
        #[test]
        fn following_next_shows_each_item_once(total in 0..50usize, size in 1..12usize) {
            let mut seen = Vec::new();
            let mut next = Some(Address::default());
            while let Some(address) = next {
                let page = page_at(&address, total, size);
                prop_assert!(page.items.len() <= size);
                prop_assert_eq!(page.previous.is_some(), !seen.is_empty());
                seen.extend(page.items);
                next = page.next;
            }
            prop_assert_eq!(seen, Vec::from_iter(0..total));
        }
    }

    #[test]
    fn number_that_is_no_page_shows_the_nearest() {
        for (number, items) in [("0", vec![0, 1]), ("x", vec![0, 1]), ("99", vec![4])] {
            assert_eq!(page_at(&Address::default().with("page", number), 5, 2).items, items);
        }
    }

    #[test]
    fn only_the_id_of_a_trace_becomes_a_link() {
        let live = Live { address: &Address::default(), jaeger: Some("http://jaeger") };
        let id = "0123456789abcdef".repeat(2);

        assert_eq!(live.link_to_trace(&id).unwrap().url, format!("http://jaeger/trace/{id}"));
        assert!(live.link_to_trace(&"../".repeat(11)[..32]).is_none());
    }
}
